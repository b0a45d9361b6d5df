//! Keys that do not fit into memory: the result is the same, in one compaction.

use super::*;
use proptest::prelude::*;

/// Room for one bit for each of some thousand offsets, and for about forty keys.
const SMALL: usize = 2048;

fn compact_all(log: &Log, bytes: usize, now_ms: i64) -> (Compacted, usize) {
    let mut cleaner = Cleaner::new(bytes);
    let go = &mut |_| ControlFlow::Continue(());
    let done = log.compact(now_ms, log.bounds().end, &mut cleaner, go).expect("compacts");
    (done, cleaner.most_bytes())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn what_stays_does_not_depend_on_the_memory(
        rounds in prop::collection::vec(prop::collection::vec((0..200_u16, 0..5_u8), 1..300), 1..4),
    ) {
        let disks = [SimVfs::new(), SimVfs::new()];
        let logs = disks.each_ref().map(|vfs| open(vfs, compacted(), OpenMode::Recover).0);
        for (round, records) in rounds.iter().enumerate() {
            let text: Vec<_> = records.iter().map(|(k, v)| (format!("k{k}"), format!("{v}"))).collect();
            let value = |value: &'static str| Some(value).filter(|value| *value != "0");
            let all: Vec<Pair<'_>> = text
                .iter()
                .map(|(key, v)| (&**key, value(["0", "1", "2", "3", "4"][v.parse::<usize>().expect("one")])))
                .collect();
            for log in &logs {
                all.chunks(7).for_each(|part| put(log, part));
                finish(log);
            }
            let now = NOW + round as i64 * DAY;
            let ((roomy, _), (small, most)) =
                (compact_all(&logs[0], 1 << 20, now), compact_all(&logs[1], SMALL, now));
            prop_assert_eq!((small.end, small.clean_to), (roomy.end, roomy.clean_to));
            prop_assert!(most <= SMALL, "{} bytes", most);
            prop_assert_eq!(found(&logs[1]), found(&logs[0]));
            disks.iter().for_each(assert_sound);
        }
    }
}

/// The log is written once, and the files of keys are removed.
#[test]
fn many_keys_take_one_go_and_leave_nothing_behind() {
    let vfs = SimVfs::new();
    let (log, _) = open(&vfs, compacted(), OpenMode::Recover);
    for round in 0..3 {
        let keys: Vec<String> = (0..1000).map(|key| format!("k{key}")).collect();
        let value = format!("v{round}");
        let all: Vec<Pair<'_>> = keys.iter().map(|key| (&**key, Some(&*value))).collect();
        all.chunks(50).for_each(|part| put(&log, part));
    }
    finish(&log);
    let before = log.bounds();
    let (done, _) = compact_all(&log, SMALL, NOW);
    assert_eq!((done.clean_to, done.records_removed), (before.end, 2000));
    assert!(found(&log).iter().all(|(at, ..)| *at >= 2000));
    let left = vfs.list(dir()).expect("lists");
    assert!(left.iter().all(|name| !name.contains("keys")), "{left:?}");
}
