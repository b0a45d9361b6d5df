import ottla


def resize(job: ottla.Job) -> None:
    print(f"resizing {job.text()}, delivery {job.deliveries}")
    if job.deliveries == 1:
        raise ConnectionError("simulated failure")  # The queue retries the job.
    print("done")  # Returning accepts the job.


with ottla.Client() as client:
    client.create_topic("photos", exist_ok=True)
    client.send("photos", "cat.png")
    client.worker("photos").run(resize, concurrency=4)  # Runs until Ctrl-C.
