//! One client's mistake does not stop the others (decision 0053).

mod connections;
mod groups;
mod steps;
