import ottla

with ottla.Client() as client:
    client.create_topic("seats", config={"key.index": True, "retention.ms": -1}, exist_ok=True)
    seats = client.keys("seats")

    for passenger in "alice", "bob":
        booking = ottla.ProducerRecord(passenger, key="12A")
        try:
            seats.append([booking], expected_versions={"12A": None})  # None: no record yet
            print(passenger, "booked 12A")
        except ottla.ConflictError:
            print(passenger, "is too late")

    if latest := seats.get("12A"):
        print(f"12A belongs to {latest.text()}, at version {latest.offset}")
