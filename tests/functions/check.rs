//! `kafka-node check`: for every finding a fact that causes it and one that does not, facts that cannot be read, and
//! the whole output for two machines.

mod before_a_start;
mod covered;
mod release;
mod security;
mod settings;
mod survey;
mod unit;
mod whole;
