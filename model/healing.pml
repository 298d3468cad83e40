/*
 * Repair of one sealed segment (R10). Three stores hold replicas, one of them incomplete.
 * Disks are lost, and two repair processes replace the lost replicas concurrently. Their
 * catalog commands may arrive late. README.md describes the switches.
 */

#define STORES 5
#define END 2			/* the segment's sealed end offset */

#ifndef LOSSES
#define LOSSES 3
#endif

byte I1;			/* the durability invariant; see range.pml */

byte tail[STORES];		/* the end offset of each store's replica */
byte lost;			/* bitmask of the stores that lost their disk */
byte members = 7;
byte version;
byte losses = LOSSES;

#define BIT(x, i) (((x) >> (i)) & 1)
#define COUNT(x) (BIT(x, 0) + BIT(x, 1) + BIT(x, 2) + BIT(x, 3) + BIT(x, 4))
#define WHOLE ((tail[0] == END) | (tail[1] == END) << 1 | (tail[2] == END) << 2 | (tail[3] == END) << 3 | (tail[4] == END) << 4)

/* R10: a new replica is verified against the sealed end. The implementation also verifies the
 * digest. */
#ifdef NO_R10_VERIFY
#define R10_VERIFY true
#else
#define R10_VERIFY (tail[to] == END)
#endif

/* R10: the command applies only if the replica set still has the version that the repair
 * process read. */
#ifdef NO_R10_COMPARE
#define R10_COMPARE true
#else
#define R10_COMPARE (version == known)
#endif

/* The new replica set is the one that the repair process read, with one store replaced. A
 * store that leaves the set deletes its replica. */
#define REMOVED(i) if :: !BIT(members, i) && BIT(before, i) -> tail[i] = 0 :: else fi;

#define LOST_MEMBER(i) \
	:: atomic { !busy && BIT(members & lost, i) -> from = i; set = members; known = version; busy = 1 }
#define COPY(i) \
	:: atomic { busy && BIT(set, i) && !BIT(lost, i) && !BIT(lost, to) && tail[to] < tail[i] -> tail[to]++ }

proctype Healer(byte to) {
	byte from, set, known, before;
	bit busy, asked;
	do
	LOST_MEMBER(0) LOST_MEMBER(1) LOST_MEMBER(2) LOST_MEMBER(3) LOST_MEMBER(4)
	COPY(0) COPY(1) COPY(2)
	:: atomic { busy && !asked && R10_VERIFY -> asked = 1 }
	:: atomic { asked && R10_COMPARE ->
		before = members;
		members = set & ~(1 << from) | 1 << to;
		version++;
		REMOVED(0) REMOVED(1) REMOVED(2) REMOVED(3) REMOVED(4)
		before = 0;
		assert(I1 || COUNT(WHOLE & members) >= 1);
		break }
	od
}

/* A store loses its disk, provided that a majority of the current replicas keep theirs. */
#define LOSS(i) \
	:: atomic { losses > 0 && !BIT(lost, i) && COUNT((lost | 1 << (i)) & members) <= 1 -> \
		losses--; \
		lost = lost | 1 << (i); \
		tail[i] = 0; \
		assert(I1 || COUNT(WHOLE & members) >= 1) }

proctype Faults() {
	do
	LOSS(0) LOSS(1) LOSS(2) LOSS(3) LOSS(4)
	od
}

init {
	atomic {
		tail[0] = END;
		tail[1] = END;
		tail[2] = END - 1;
		run Healer(3); run Healer(4);
		run Faults()
	}
}
