//! Memory, measured by a counting allocator. These tests are a program of their own, so that the allocator slows down
//! no other test.

mod ageing;
mod churn;
mod store;
