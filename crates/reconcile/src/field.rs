//! Arithmetic modulo the prime 2^32 - 5. Modulo a prime, every number but 0 has an inverse.

/// The largest prime of 32 bits. Keys and marks are numbers below it.
pub const PRIME: u32 = u32::MAX - 4;

const P: u64 = PRIME as u64;

/// `a` modulo [`PRIME`].
pub(crate) fn reduce(a: u32) -> u32 {
    if a < PRIME { a } else { a - PRIME }
}

pub(crate) fn plus(a: u32, b: u32) -> u32 {
    reduce_sum(u64::from(a) + u64::from(b))
}

pub(crate) fn minus(a: u32, b: u32) -> u32 {
    reduce_sum(u64::from(a) + P - u64::from(b))
}

pub(crate) fn times(a: u32, b: u32) -> u32 {
    (u64::from(a) * u64::from(b) % P) as u32
}

/// The number whose product with `a` is 1, by Fermat's little theorem. 0 for 0.
pub(crate) fn inverse(a: u32) -> u32 {
    let (mut power, mut square, mut exponent) = (1, a, PRIME - 2);
    while exponent > 0 {
        if exponent & 1 == 1 {
            power = times(power, square);
        }
        square = times(square, square);
        exponent >>= 1;
    }
    power
}

/// `a` modulo [`PRIME`], for `a` below twice the prime.
fn reduce_sum(a: u64) -> u32 {
    (if a < P { a } else { a - P }) as u32
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn number() -> impl Strategy<Value = u32> {
        prop_oneof![0..3_u32, PRIME - 3..PRIME, 0..PRIME]
    }

    proptest! {
        #[test]
        fn the_laws_of_a_field_hold(a in number(), b in number(), c in number()) {
            for result in [plus(a, b), minus(a, b), times(a, b), inverse(a)] {
                prop_assert!(result < PRIME);
            }
            prop_assert_eq!(minus(plus(a, b), b), a);
            prop_assert_eq!(plus(minus(a, b), b), a);
            prop_assert_eq!(times(plus(a, b), c), plus(times(a, c), times(b, c)));
            prop_assert_eq!(times(a, inverse(a)), u32::from(a != 0));
        }
    }

    #[test]
    fn numbers_are_reduced_modulo_the_prime() {
        assert_eq!([PRIME - 1, PRIME, u32::MAX].map(reduce), [PRIME - 1, 0, 4]);
    }
}
