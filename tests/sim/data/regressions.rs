//! Sequences that once lost data, each with the seed of its network.

use super::Action::{
    Down, DownWithVolumes, Mend, Move, PowerOff, PowerOffOwner, Promote, RemoveHost, Restart,
    Scale, Stop, Up,
};
use super::App::{Blog, Shop};
use super::Step;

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
];
