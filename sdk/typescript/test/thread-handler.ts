import { handleJobs, Reject } from "ottla";

handleJobs((job) => {
  if (job.text() === "spin") for (;;);
  if (job.text() === "exit") process.exit(3);
  if (job.text() === "reject") throw new Reject(`delivery ${job.deliveries}`);
});
