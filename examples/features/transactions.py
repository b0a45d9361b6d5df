import ottla

with ottla.Client() as client:
    for topic in "debits", "credits":
        client.create_topic(topic, exist_ok=True)

    with client.producer(transactional_id="transfers-1") as producer:
        for amount in 500, 30:
            try:
                with producer.transaction():  # Commits at the end; an exception aborts.
                    producer.send("debits", f"alice -{amount}").result()
                    if amount > 100:
                        raise ValueError(f"{amount} is over the limit")
                    producer.send("credits", f"bob +{amount}")
            except ValueError as error:
                print("aborted:", error)

    for topic in "debits", "credits":
        with client.consumer(topic, read_committed=True) as consumer:
            print(topic, [record.text() for record in consumer.poll()])
