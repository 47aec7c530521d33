//! Tests of the `headcount` program as users run it: processes, output and exit codes.

mod agent;
mod api;
mod bad_input;
mod compare;
mod configuration;
mod doctor;
mod events;
mod followers;
mod lead;
mod lead_commands;
mod lead_positions;
mod lead_processes;
mod local;
mod logs;
mod metrics;
mod missing;
mod operations;
mod plot;
mod screen;
mod sessions;
mod sim;
mod sim_guide;
mod socket;
mod state;
mod support;
