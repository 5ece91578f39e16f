"""A BitTorrent swarm of libtorrent peers, with a ring as its tracker and first seed."""
