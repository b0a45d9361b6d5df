//! The choice of a replica for a consumer in a rack (KIP-392).

/// Returns an in-sync follower in the consumer's rack, or `None` if the leader is there or no
/// replica is. Partitions are spread over the followers.
pub fn nearby_follower<N: Copy>(
    leader: N,
    isr: &[N],
    partition: u32,
    is_in_rack: impl Fn(N) -> bool,
) -> Option<N> {
    if is_in_rack(leader) {
        return None;
    }
    let near: Vec<N> = isr.iter().copied().filter(|node| is_in_rack(*node)).collect();
    near.get(partition as usize % near.len().max(1)).copied()
}
