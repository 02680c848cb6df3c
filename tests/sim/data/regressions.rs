//! Sequences that once lost data, each with the seed of its network.

use super::Action::{
    BackUp, Down, DownWithVolumes, FillDisk, HangAgent, Isolate, Mend, Move, PowerOff,
    PowerOffOwner, Promote, Prune, Remove, RemoveHost, Restart, Restore, Rollback, RunJob, Scale,
    Start, Stop, Up,
};
use super::App::{Blog, Shop};
use super::{RENAMED, Step};

pub(super) const ALL: &[(&str, u64, &[Step])] = &[
    (
        "restart after a move and a takeover",
        1,
        &[
            (0, Move(0, true), 8_000),
            (0, Move(1, true), 20_000),
            (0, PowerOffOwner, 20_000),
            (0, Promote, 8_000),
            (0, Restart(Shop), 8_000),
            (0, Mend, 20_000),
        ],
    ),
    (
        "`down -v` of a volume that another app uses",
        1,
        &[
            (0, Down(Shop), 8_000),
            (0, Up(Blog, 0), 8_000),
            (0, DownWithVolumes(Shop), 8_000),
            (0, Down(Blog), 90_000),
        ],
    ),
    (
        "`node rm` of the source of a standby copy",
        1,
        &[(0, Move(1, true), 20_000), (0, PowerOffOwner, 20_000), (0, RemoveHost(1), 20_000)],
    ),
    (
        "the move of a stopped service",
        1,
        &[(0, Stop(Shop), 8_000), (0, Move(0, true), 8_000), (0, Move(1, true), 8_000)],
    ),
    (
        "`up` during a move",
        1,
        &[(0, Move(0, true), 8_000), (0, Move(1, false), 200), (0, Up(Shop, 1), 20_000)],
    ),
    (
        "a move that is cancelled before its plan arrives",
        57,
        &[(2, Move(2, false), 0), (0, Move(1, false), 1_500)],
    ),
    (
        "a move back and forth",
        139,
        &[(0, Move(2, false), 8_000), (2, Move(1, false), 8_000), (0, Move(2, true), 200)],
    ),
    (
        "the move of two replicas",
        1,
        &[(0, Scale(Shop, 2), 8_000), (0, Move(0, true), 8_000), (0, Move(1, true), 0)],
    ),
    (
        "`node rm` of the host of an external volume",
        75,
        &[
            (0, Up(Blog, 2), 0),
            (1, DownWithVolumes(Shop), 1_500),
            (2, PowerOffOwner, 8_000),
            (2, RemoveHost(1), 200),
        ],
    ),
    (
        "a second app while a takeover is due",
        227,
        &[
            (1, PowerOffOwner, 8_000),
            (1, PowerOff(2), 200),
            (2, Promote, 0),
            (1, PowerOffOwner, 8_000),
            (1, Up(Blog, 2), 1_500),
        ],
    ),
    (
        "a power cut right after `node rm`",
        96,
        &[
            (0, PowerOffOwner, 20_000),
            (0, Promote, 20_000),
            (0, Mend, 0),
            (0, Down(Shop), 8_000),
            (0, PowerOffOwner, 200),
            (1, RemoveHost(2), 0),
            (1, PowerOffOwner, 200),
        ],
    ),
    (
        "an old copy that counts again after a takeover",
        913,
        &[
            (2, PowerOffOwner, 8_000),
            (1, Promote, 20_000),
            (2, Down(Shop), 200),
            (1, Prune, 8_000),
            (1, Mend, 0),
            (1, Up(Blog, 1), 20_000),
        ],
    ),
    (
        "a takeover on a host that has the container of a finished job",
        65,
        &[
            (2, RunJob, 8_000),
            (1, Move(2, true), 20_000),
            (1, PowerOffOwner, 8_000),
            (1, Promote, 20_000),
        ],
    ),
    (
        "a service that gets a moved volume back",
        145,
        &[(1, Move(2, false), 1_500), (2, Down(Shop), 1_500), (1, Up(Shop, RENAMED), 8_000)],
    ),
    (
        "a move that is redirected just as it completes",
        880,
        &[
            (1, Mend, 40_000),
            (0, Move(0, false), 200),
            (1, Start(Shop), 3_200),
            (2, Move(1, false), 200),
            (0, Move(2, false), 0),
        ],
    ),
    (
        "`down` during a move after a takeover",
        1425,
        &[
            (1, Move(0, false), 0),
            (0, Mend, 8_000),
            (2, PowerOffOwner, 8_000),
            (1, Promote, 20_000),
            (2, Move(1, false), 0),
            (2, Down(Shop), 0),
        ],
    ),
    (
        "`down` during a move back",
        1429,
        &[
            (1, Move(2, false), 200),
            (1, BackUp, 8_000),
            (2, FillDisk(2), 0),
            (2, Move(1, true), 8_000),
            (1, Down(Shop), 0),
        ],
    ),
    (
        "a takeover whose plan cannot be stored",
        1742,
        &[
            (1, FillDisk(2), 0),
            (0, PowerOffOwner, 8_000),
            (2, Isolate(2), 8_000),
            (1, Promote, 0),
            (2, RemoveHost(2), 8_000),
            (2, PowerOffOwner, 8_000),
        ],
    ),
    (
        "a move from an old copy while a takeover is due",
        1770,
        &[
            (2, Move(0, false), 8_000),
            (2, PowerOffOwner, 8_000),
            (2, Promote, 1_500),
            (1, Move(2, false), 8_000),
        ],
    ),
    (
        "a restore during a move from a host that is off",
        2036,
        &[
            (0, BackUp, 1_500),
            (1, Move(0, false), 200),
            (1, PowerOffOwner, 0),
            (1, Rollback(Shop), 8_000),
            (0, Restore, 8_000),
        ],
    ),
    (
        "a move while an update from another volume is due",
        2050,
        &[
            (0, Up(Shop, RENAMED), 200),
            (2, PowerOffOwner, 8_000),
            (1, Mend, 200),
            (0, Up(Shop, 0), 200),
            (1, Move(2, false), 0),
        ],
    ),
    (
        "a move after the takeover of a stopped service",
        2130,
        &[
            (1, Move(2, true), 20_000),
            (2, PowerOffOwner, 20_000),
            (2, Remove(Shop), 20_000),
            (0, Promote, 8_000),
            (1, Mend, 1_500),
            (2, Move(2, false), 20_000),
        ],
    ),
    (
        "a takeover on a host with part of a cancelled move",
        2478,
        &[
            (2, Move(0, false), 0),
            (1, Move(1, false), 1_500),
            (2, PowerOff(1), 8_000),
            (1, Promote, 20_500),
            (2, PowerOffOwner, 3_000),
            (2, Promote, 8_000),
        ],
    ),
    (
        "a backup during a move whose first copy was pruned",
        4062,
        &[(2, Remove(Shop), 200), (2, Move(2, false), 0), (1, Prune, 8_000), (1, BackUp, 20_000)],
    ),
    (
        "a rollback to another volume during a move",
        6923,
        &[
            (1, Up(Shop, RENAMED), 8_000),
            (1, HangAgent(1), 0),
            (1, FillDisk(1), 16_000),
            (1, Rollback(Shop), 20_000),
            (0, Move(2, true), 20_000),
        ],
    ),
    (
        "a move of a service whose update was rolled back",
        6923,
        &[
            (1, FillDisk(1), 8_000),
            (2, Up(Shop, 2), 200),
            (2, Down(Blog), 8_000),
            (1, Rollback(Shop), 1_500),
            (0, Move(2, true), 20_000),
            (0, Mend, 20_000),
            (0, Move(0, false), 1_500),
        ],
    ),
    (
        "a move that is cancelled while a third host has an old copy",
        5075,
        &[
            (1, Move(0, true), 8_000),
            (1, Move(2, true), 8_000),
            (0, Remove(Shop), 8_000),
            (1, Move(1, false), 200),
            (2, Move(2, false), 1_500),
        ],
    ),
    (
        "a job that waits for a move that is cancelled",
        6098,
        &[
            (0, FillDisk(1), 0),
            (0, RunJob, 1_500),
            (0, Move(2, true), 1_500),
            (2, RunJob, 8_000),
            (2, Move(1, false), 0),
        ],
    ),
    (
        "a handover while a container of another app starts",
        6325,
        &[
            (0, Up(Blog, 0), 0),
            (1, Move(0, false), 0),
            (0, PowerOffOwner, 1_500),
            (1, Prune, 8_000),
            (2, Stop(Shop), 0),
            (2, Scale(Shop, 1), 200),
            (1, Promote, 200),
        ],
    ),
    (
        "`up` without the source of a move that `down` has cancelled",
        9156,
        &[
            (0, FillDisk(1), 20_000),
            (0, Move(2, true), 20_000),
            (0, Down(Shop), 200),
            (0, Mend, 8_000),
            (1, HangAgent(2), 1_500),
            (0, Up(Shop, 0), 200),
        ],
    ),
    (
        "a move that is redirected between two earlier hosts",
        8508,
        &[
            (2, Move(0, false), 8_000),
            (1, PowerOffOwner, 8_000),
            (1, Scale(Shop, 0), 200),
            (0, Promote, 8_000),
            (0, Mend, 200),
            (0, FillDisk(2), 200),
            (0, Move(1, true), 200),
            (1, Move(0, false), 200),
        ],
    ),
    (
        "`down -v` of a shared volume of which only a standby copy is left",
        4166,
        &[
            (2, Up(Blog, 0), 20_000),
            (2, PowerOffOwner, 20_000),
            (2, RemoveHost(1), 0),
            (1, DownWithVolumes(Shop), 20_000),
        ],
    ),
];
