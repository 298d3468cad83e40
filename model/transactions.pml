/*
 * Kafka's transactions. One producer runs two transactions, each of which writes to two participants. It abandons a connection
 * at any moment, and repeats its request on the next. Requests, begins and markers are delayed for any time.
 *
 *   CONNS    the number of the producer's connections to each coordinator
 *   GROUP    the second participant is a consumer group, whose writes have no sequence numbers and can therefore arrive late
 *   RESTORE  the cluster returns to an earlier cut once, and the producer outlives that
 */
#ifndef CONNS
#define CONNS 3
#endif
#define RESOLVER CONNS
#define BOTH 3
#define MASK(i) (1 << (i))
#define CHECK(name, holds) name = (holds); assert(name)

mtype = { ADD, WRITE, CHOOSE, COMMIT, ABORT, STOPPED, OPEN, COMMITTED, ABORTED, BEGIN, OK, RETRY, FATAL };

/* old is set if the transaction is from before the restore. members is a set of participants; pending and visible are sets of transactions. */
typedef Entry { byte number, members, conn; mtype phase; bool fenced, old };
typedef Part { byte number, pending, visible; bool open, old };
typedef Request { mtype kind; byte part };
/* The steps that a node has yet to send. */
typedef Job { mtype kind; byte number, todo };

Entry entry, cutEntry;
Part part[2], cutPart[2];
Request request[CONNS];
Job job[CONNS + 1];
byte challenged;

/* The producer. asked and acked are the sets of transactions whose commits it has requested, and has seen succeed. */
byte txn, target, conn, asked, acked;
mtype step = ADD;
bool waiting;

byte offsets[CONNS], groupConn, ownerConn, groupChallenged;
byte cutAcked;
bool restored;
bool committed_only = true, durable = true, whole = true, stable_offsets = true;

#define copyEntry(a, b) a.number = b.number; a.members = b.members; a.conn = b.conn; a.phase = b.phase; a.fenced = b.fenced
#define copyPart(a, b) a.number = b.number; a.pending = b.pending; a.visible = b.visible; a.open = b.open

inline start(j, k, parts) { job[j].kind = k; job[j].number = entry.number; job[j].todo = parts }

inline drop(j) { job[j].kind = 0; job[j].number = 0; job[j].todo = 0 }

inline entryChanged() {
#ifndef NO_X8_UNCHANGED
	challenged = 0;
#endif
	skip
}

inline advance(result) {
	waiting = false;
	if
	:: result == RETRY
	:: result == FATAL -> step = STOPPED
	:: result == OK && step == ADD -> step = WRITE
	:: result == OK && step == WRITE -> step = (target == 0 -> ADD : CHOOSE); target = 1 - target
	:: else ->
		acked = acked | (step == COMMIT -> MASK(txn) : 0);
		txn++;
		step = (txn < 2 -> ADD : STOPPED)
	fi
}

inline reply(c, result) {
	if
	:: c == conn && waiting && step != WRITE -> advance(result)
	:: else
	fi
}

/* X4, as in kafkatxn.Part.Apply. */
#ifdef NO_X4_LATE_BEGIN
#define STARTS(p, n, k) (n > p.number || n < p.number && k == BEGIN)
#else
#define STARTS(p, n, k) (n > p.number)
#endif
#ifdef NO_X4_NUMBER
#define ENDS(p, n, k) (n <= p.number && p.open && k != BEGIN)
#else
#define ENDS(p, n, k) (n == p.number && p.open && k != BEGIN)
#endif
#ifdef NO_X12_PARTICIPANT
#define ACCEPTS(p) (p.open)
#else
#define ACCEPTS(p) (p.open && !p.old)
#endif

inline apply(which, nth, verb) {
	if
	:: STARTS(part[which], nth, verb) ->
		part[which].number = nth; part[which].open = (verb == BEGIN); part[which].pending = 0; part[which].old = false
	:: ENDS(part[which], nth, verb) ->
		part[which].visible = part[which].visible | (verb == COMMIT -> part[which].pending : 0);
		part[which].open = false; part[which].pending = 0
	:: else
	fi
}

#define DECIDED (entry.phase == COMMIT || entry.phase == ABORT)
#define FINISHED(k) (k == COMMIT -> COMMITTED : ABORTED)
#ifdef NO_X12_ENTRY
#define FENCED (entry.fenced)
#else
#define FENCED (entry.fenced || entry.old)
#endif
#ifdef NO_X8_CHALLENGE
#define ADMITS(c) true
#else
#define ADMITS(c) (c == entry.conn || challenged & MASK(c))
#endif
#ifdef NO_X8_GROUP
#define GROUP_ADMITS(c) true
#else
#define GROUP_ADMITS(c) (c == ownerConn || groupChallenged & MASK(c))
#endif

/* X3 and X5: one compare-and-set of the entry. */
inline serve(c) {
	if
	:: FENCED -> reply(c, FATAL)
	:: !FENCED && request[c].kind == ADD && DECIDED -> reply(c, RETRY)
	:: !FENCED && request[c].kind != ADD && entry.phase != OPEN ->
		if
		:: entry.phase == request[c].kind -> start(c, entry.phase, entry.members)
		:: else -> reply(c, (entry.phase == FINISHED(request[c].kind) -> OK : FATAL))
		fi
	:: else ->
		if
		:: !ADMITS(c) -> challenged = challenged | MASK(c); reply(c, RETRY)
		:: ADMITS(c) && request[c].kind == ADD ->
			entry.conn = c; entryChanged();
			entry.number = entry.number + (entry.phase != OPEN);
			entry.phase = OPEN;
			entry.members = entry.members | MASK(request[c].part);
			start(c, BEGIN, MASK(request[c].part))
		:: else ->
			entry.conn = c; entryChanged();
			entry.phase = request[c].kind;
			start(c, entry.phase, entry.members)
		fi
	fi;
	request[c].kind = 0; request[c].part = 0
}

inline finish(j) {
	if
	:: job[j].kind != BEGIN && job[j].number == entry.number && DECIDED ->
		entry.phase = FINISHED(job[j].kind); entry.members = 0; entryChanged()
	:: else
	fi;
	reply(j, OK);
	drop(j)
}

inline replyToOffsets(c, result) {
	if
	:: c == groupConn && waiting && step == WRITE -> advance(result)
	:: else
	fi
}

/* X9: TxnOffsetCommit. */
inline serveOffsets(c) {
	if
	:: !ACCEPTS(part[1]) -> replyToOffsets(c, FATAL)
	:: ACCEPTS(part[1]) && !GROUP_ADMITS(c) -> groupChallenged = groupChallenged | MASK(c); replyToOffsets(c, RETRY)
	:: else -> ownerConn = c; groupChallenged = 0; part[1].pending = part[1].pending | offsets[c]; replyToOffsets(c, OK)
	fi;
	offsets[c] = 0
}

#ifdef NO_X5_MARKERS_FIRST
#define SENT(j) (job[j].todo != BOTH)
#else
#define SENT(j) (job[j].todo == 0)
#endif

/* The node that serves one connection, or the one that resolves for a participant. Any prefix of its steps is also a crash. */
active [CONNS + 1] proctype node() {
	do
	:: d_step { _pid < CONNS && request[_pid].kind -> serve(_pid) }
	:: d_step { _pid < CONNS && offsets[_pid] -> serveOffsets(_pid) }
	:: d_step { job[_pid].todo & 1 -> apply(0, job[_pid].number, job[_pid].kind); job[_pid].todo = job[_pid].todo & 2 }
	:: d_step { job[_pid].todo & 2 -> apply(1, job[_pid].number, job[_pid].kind); job[_pid].todo = job[_pid].todo & 1 }
	:: d_step { job[_pid].kind && SENT(_pid) -> finish(_pid) }
	od
}

#ifdef GROUP
#define TO_GROUP (step == WRITE && target == 1)
#else
#define TO_GROUP false
#endif

active proctype producer() {
	do
	:: d_step { !waiting && (step == ADD || step == COMMIT || step == ABORT) ->
		request[conn].kind = step; request[conn].part = target; waiting = true }
	:: d_step { waiting && !TO_GROUP && conn + 1 < CONNS -> conn++; waiting = false }
	:: d_step { !waiting && TO_GROUP -> offsets[groupConn] = MASK(txn); waiting = true }
	:: d_step { waiting && TO_GROUP && groupConn + 1 < CONNS -> groupConn++; waiting = false }
	:: d_step { step == WRITE && !TO_GROUP && ACCEPTS(part[target]) -> part[target].pending = part[target].pending | MASK(txn); advance(OK); skip }
	:: d_step { step == CHOOSE -> step = COMMIT; asked = asked | MASK(txn) }
	:: d_step { step == CHOOSE -> step = ABORT }
	od
}

#define ORPHAN(p) (p.open && (p.number != entry.number || entry.phase != OPEN && !DECIDED))

/* X6. A timeout may come at any moment. */
active proctype resolver() {
	do
	:: d_step { entry.phase == OPEN ->
		entry.phase = ABORT;
#ifndef NO_X6_FENCE
		entry.fenced = true;
#endif
		entryChanged() }
	:: d_step { DECIDED && !job[RESOLVER].kind -> start(RESOLVER, entry.phase, entry.members) }
	:: d_step { ORPHAN(part[0]) -> apply(0, part[0].number, ABORT); skip }
	:: d_step { ORPHAN(part[1]) -> apply(1, part[1].number, ABORT); skip }
	od
}

#ifdef RESTORE
/* X12. A switchover that loses nothing is only a crash of all nodes. */
active proctype restore() {
	byte j;
#ifdef NO_X12_GATE
	d_step { copyEntry(cutEntry, entry); cutAcked = acked };
	d_step { copyPart(cutPart[0], part[0]); copyPart(cutPart[1], part[1]) };
#else
	d_step { copyEntry(cutEntry, entry); cutAcked = acked; copyPart(cutPart[0], part[0]); copyPart(cutPart[1], part[1]) };
#endif
	d_step {
		copyEntry(entry, cutEntry); copyPart(part[0], cutPart[0]); copyPart(part[1], cutPart[1]);
		entry.old = true; part[0].old = true; part[1].old = true;
		for (j : 0 .. CONNS) { drop(j) };
		acked = cutAcked; challenged = 0; groupChallenged = 0; restored = true
	}
}
#endif

#define VISIBLE (part[0].visible | part[1].visible)
#define HELD(p) (p.visible | p.pending)
#ifdef NO_X9_UNSTABLE
#define ANSWERS true
#else
#define ANSWERS (part[1].pending == 0)
#endif

active proctype invariants() {
	bool reached = true;
	do
	:: d_step {
		CHECK(committed_only, (VISIBLE & ~asked) == 0);
		CHECK(durable, (acked & part[0].visible & part[1].visible) == acked);
		CHECK(whole, (VISIBLE & HELD(part[0]) & HELD(part[1])) == VISIBLE);
		CHECK(stable_offsets, !ANSWERS || (part[0].visible & ~part[1].visible) == 0);
#ifdef REACH_COMMITS
		CHECK(reached, !(acked == BOTH && conn > 0 && groupConn > 0));
#endif
#ifdef REACH_RESTORED
		CHECK(reached, !(restored && cutPart[0].visible == 0 && part[0].visible != 0));
#endif
	}
	od
}
