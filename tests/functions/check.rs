//! `kafka-node check`: for every finding a fact that causes it and one that does not, facts that cannot be read, the
//! whole output for two machines, and the page that explains each code.

mod before_a_start;
mod page;
mod release;
mod survey;
mod unit;
mod whole;
