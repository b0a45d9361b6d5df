import ottla

with ottla.Client() as client:
    client.create_topic("alerts", exist_ok=True)
    client.bind_queue("pager", "alerts", ottla.Filter(pattern="*.error"))

    client.send("alerts", "backup finished", key="db.info")
    client.send("alerts", "disk full", key="db.error")

    client.worker("pager").run(lambda job: print("paging:", job.text()))  # Runs until Ctrl-C.
