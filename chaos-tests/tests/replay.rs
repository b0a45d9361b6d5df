//! A simulated cluster survives the faults of a seed, and a second run is identical.

use std::process::Command;

/// Returns the events of the trace, and the report.
fn run(report: &str) -> (Vec<String>, String) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let output = Command::new(env!("CARGO_BIN_EXE_ottla-chaos"))
        .args(["sim", "--seed=3", "--windows=3", "--trace=trace", "--report", report])
        .current_dir(&dir)
        .output()
        .expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    let read = |name| std::fs::read_to_string(dir.path().join(name)).expect("a file");
    // Logs name directories, which differ between runs.
    let trace = read("trace");
    let events = trace.lines().filter(|line| !line.contains(" log: "));
    (events.map(str::to_owned).collect(), read(report))
}

#[test]
fn one_seed_is_one_trace_with_either_report() {
    let second = std::thread::spawn(|| run("report.json"));
    let (first, page) = run("report.html");
    let (second, json) = second.join().expect("the second run passes");

    assert!(first.len() > 1_000, "{first:?}");
    for (index, (one, other)) in first.iter().zip(&second).enumerate() {
        assert_eq!(one, other, "event {index}");
    }
    assert_eq!(first.len(), second.len());

    assert!(page.contains("<svg") && page.contains("simulation of seed 3"), "{page}");
    let json: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    assert_eq!(json["verdict"]["good"], true);
    assert!(json["faults"].as_array().is_some_and(|faults| !faults.is_empty()), "{json}");
}
