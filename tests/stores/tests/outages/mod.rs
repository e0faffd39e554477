//! Ordinary outages and rotations, which must end no process and weaken no handle.

mod duration;
mod fixture;
mod logins;
mod passing_states;
mod reconnecting;
mod secured;
mod stalls;
