api() { curl -sS -X "$1" "localhost:7601/v1/$2" -H 'Content-Type: application/json' -d "$3"; }

# Create a queue and its topic, and write a job.
api PUT queues/reports '{"options": {"max_deliveries": 3}}' > /dev/null
api POST topics/reports/records '{"records": [{"key": "alice", "value": "March", "headers": {"lang": "en"}}]}' | jq -c .

# Take the job, process it, and accept it with its receipt.
job=$(api POST queues/reports/take '{"max": 1, "wait_ms": 30000}' | jq '.jobs[0]')
jq -c '{key, value, deliveries}' <<< "$job"
api POST queues/reports/settle "$(jq '{settlements: [{receipt, verdict: "accept"}]}' <<< "$job")" | jq -c .
