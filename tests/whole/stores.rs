//! Object stores with the habits of real ones. Every test gives keys and a loopback endpoint, so
//! nothing asks a cloud.

mod bucket;
mod environment;
mod requests;
