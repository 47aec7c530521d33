//! The kinds of findings that a node or an agent reports.

macro_rules! kinds {
    (problems { $($kind:ident => $name:literal,)* } notes { $($note:ident => $note_name:literal,)* }) => {
        /// The `kind` of a finding: one of [`Problem::KINDS`](super::Problem::KINDS), or that of a
        /// note.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        #[allow(missing_docs, reason = "docs/operations.md describes each kind")]
        pub enum ProblemKind {
            $($kind,)*
            $($note,)*
        }

        impl ProblemKind {
            pub(super) const PROBLEMS: &[&str] = &[$($name),*];
            pub(crate) const NOTES: &[&str] = &[$($note_name),*];

            /// The name in JSON, in the log and in the metrics.
            pub const fn as_str(self) -> &'static str {
                [$($name,)* $($note_name,)*][self as usize]
            }

            pub(super) fn parse(name: &str) -> Option<ProblemKind> {
                match name {
                    $($name => Some(ProblemKind::$kind),)*
                    $($note_name => Some(ProblemKind::$note),)*
                    _ => None,
                }
            }
        }
    };
}

kinds! {
    problems {
        SeedRefused => "seed_refused",
        SeedSilent => "seed_silent",
        SeedUnresolved => "seed_unresolved",
        SeedForeign => "seed_foreign",
        SeedWithoutCommonKey => "seed_without_common_key",
        SeedRejects => "seed_rejects",
        SeedIsItself => "seed_is_itself",
        Displaced => "displaced",
        NameConflict => "name_conflict",
        Evicted => "evicted",
        NotReached => "not_reached",
        FailedButHeard => "failed_but_heard",
        BackingOff => "backing_off",
        Damped => "damped",
        Flapping => "flapping",
        SharedAddress => "shared_address",
        Isolated => "isolated",
        Late => "late",
        Stalled => "stalled",
        Stopped => "stopped",
        Mtu => "mtu",
        Clock => "clock",
        QuotedName => "quoted_name",
        NoDatagrams => "no_datagrams",
        NoStreams => "no_streams",
        KeysDiffer => "keys_differ",
        Overloaded => "overloaded",
        Congested => "congested",
        Unreachable => "unreachable",
        PartiallyReachable => "partially_reachable",
        Failed => "failed",
        Missing => "missing",
        MoreMembers => "more_members",
        SeedSource => "seed_source",
        OldPeersSilent => "old_peers_silent",
        LocalAddress => "local_address",
        AddressLost => "address_lost",
        WillUsed => "will_used",
        RefusedPeer => "refused_peer",
        Socket => "socket",
        CannotEncrypt => "cannot_encrypt",
        KeyFile => "key_file",
        RevokedKey => "revoked_key",
        StateFile => "state_file",
        HistoryFile => "history_file",
        TableFull => "table_full",
        MapsFull => "maps_full",
        UnknownVoter => "unknown_voter",
        NoQuorum => "no_quorum",
        Voters => "voters",
        NoFollower => "no_follower",
        NoFailover => "no_failover",
        NoLeader => "no_leader",
        CannotLead => "cannot_lead",
        GroupPaused => "group_paused",
        HookWarning => "hook_warning",
        SettingIgnored => "setting_ignored",
        Configuration => "configuration",
        UnknownVariables => "unknown_variables",
        CheckFailing => "check_failing",
        PersistentDrain => "persistent_drain",
        TooFewMembers => "too_few_members",
        CutOff => "cut_off",
        LossyLink => "lossy_link",
        NoneServing => "none_serving",
        ParametersDiffer => "parameters_differ",
        Alone => "alone",
        OldRelease => "old_release",
        NotAdmitted => "not_admitted",
        JobsFailing => "jobs_failing",
        CheckNotRun => "check_not_run",
        KeysWaiting => "keys_waiting",
    }
    notes {
        NoSeed => "no_seed",
        UnheardSeed => "unheard_seed",
        StaleTicket => "stale_ticket",
        VoterLeft => "voter_left",
        DoubtfulFile => "doubtful_file",
        MapsSetAside => "maps_set_aside",
        NamesakeMaps => "namesake_maps",
        UnsavedMaps => "unsaved_maps",
    }
}
