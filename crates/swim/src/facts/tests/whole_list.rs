//! The settings of state files without facts.

use super::*;

#[test]
fn the_parameters_of_a_list_win_only_with_a_larger_epoch() {
    for (epoch, seconds) in [(4, 7), (5, 7), (6, 9)] {
        let set = Some((0, Parameters { epoch: 5, ..parameters(7) }));
        let list = list_of(8, Vec::new(), Some(Parameters { epoch, ..parameters(9) }));
        let mut facts = SettingFacts::default();
        facts.merge(&Facts { set, ..list });
        assert_eq!(
            (facts.parameters().unwrap().detection_time.as_secs(), facts.epoch()),
            (seconds, 8)
        );
    }
}

/// Files may hold the same settings under different epochs, and each in its own order.
#[test]
fn settings_that_differ_only_in_their_epoch_or_order_raise_no_epoch() {
    let [mut a, mut b] = [(4, [1, 2]), (5, [2, 1])].map(|(epoch, banned)| {
        let bans = banned.map(|place| ban(place, FOREVER)).to_vec();
        let settings = list_of(epoch, bans, Some(Parameters { epoch, ..parameters(7) }));
        let mut node = Settings::new(parameters(5));
        node.restore(at(0), 5, &settings, &Facts::default());
        node
    });
    fetch(&mut a, at(0), &b);
    fetch(&mut b, at(0), &a);
    assert_eq!((a.hash(), a.epoch(), b.epoch()), (b.hash(), 5, 5));
}

#[test]
fn only_a_list_that_is_too_long_is_cut_to_the_longest_bans() {
    let bans: Vec<Ban> = (0..65).map(|place| ban(place, place as u64)).collect();
    let kept = |bans: &[Ban]| list_of(1, bans.to_vec(), None).older_bans;
    assert_eq!(kept(&bans[..64]), bans[..64]);
    assert!(kept(&bans).iter().eq(bans[1..].iter().rev()));
}
