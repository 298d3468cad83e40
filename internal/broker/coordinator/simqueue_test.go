package coordinator_test

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// simQueue is the consumers' view of a queue: the responses that they received for each record. Its fields are
// guarded by world.mu.
type simQueue struct {
	w       *world
	name    string
	ordered bool
	fates   map[ident.Timestamp]*recordHistory
	letters map[ident.Timestamp]*letter
	// grants holds the leases that a consumer may still try to settle.
	grants []*grant
	// seals lists the receipt nonces of the queue's coordinators.
	seals []string
	// claiming is true while a claim is waiting. With two waiting claims, the winner would be nondeterministic.
	claiming bool
}

// recordHistory is the observed history of one record in a queue.
type recordHistory struct {
	*simRecord
	grants []*grant
	// acked is when an ack succeeded. maybe is true if an ack had an ambiguous outcome. acking counts the acks
	// in flight.
	acked  time.Time
	maybe  bool
	acking int
	// died is when the record's dead letter was written.
	died time.Time
	// free is the earliest time at which the record may be delivered.
	free time.Time
}

// grant is one lease, as seen by its consumer.
type grant struct {
	*recordHistory
	receipt string
	attempt uint32
	// The lease was granted between asked and answered. until is its earliest possible expiry, or zero once an
	// ack, nack or reject has been sent.
	asked, answered, until time.Time
	// extending counts the extensions with an unknown outcome, and extended is when one last succeeded. With
	// concurrent extensions the resulting expiry is unknown.
	extending int
	extended  time.Time
	// back is the earliest redelivery time allowed by the nacks that were sent.
	back  time.Time
	acked bool
}

// letter is a dead letter that a client has listed.
type letter struct {
	value string
	// redriven is true if a redrive was requested, again if a redrive succeeded, and settled if a redrive or a
	// discard succeeded.
	redriven, again, settled bool
}

// openQueues creates one unordered and one ordered queue.
func (w *world) openQueues() (list []*simQueue) {
	u := w.user()
	for _, name := range []string{"plain", "ordered"} {
		q := &simQueue{w: w, name: name, ordered: name == "ordered", fates: map[ident.Timestamp]*recordHistory{}, letters: map[ident.Timestamp]*letter{}}
		list = append(list, q)
		values := map[string]string{"max-attempts": "3", "order": "none"}
		if q.ordered {
			values["order"] = "key"
		}
		for q.set(u, values) != nil {
		}
		for refused := false; !refused; {
			err := q.set(u, map[string]string{"backoff": "1s"})
			if refused = status.CodeOf(err) == status.NotSupported; err == nil {
				panic("a queue has a back-off, of which older nodes do not know")
			}
		}
	}
	w.caches["_quire.dead"].heard = func(key string, value []byte) {
		if key[0] == 0xff {
			return // an overflow entry
		}
		if len(value) == 0 {
			w.note("dead letter %v of %s is deleted", placeOf(key), queueOf(key))
			return
		}
		r := letterOf(value).Record
		for _, q := range list {
			if f := q.fate(ident.Timestamp(r.AppendTimeUs)); queueOf(key) == q.name {
				w.note("%s of %s is a dead letter, %v", f.value, q.name, f.place)
				if f.died.IsZero() {
					f.died = time.Now()
				}
			}
		}
	}
	w.caches["_quire.delayed"].heard = func(key string, value []byte) {
		if key[0] == 0xff {
			return
		}
		w.note("the schedule has %v of %s in %d bytes", placeOf(key), queueOf(key), len(value))
	}
	return list
}

func (q *simQueue) set(u *user, values map[string]string) error {
	_, err := request[*quirev1.AlterQueueResponse](context.Background(), u, wire.TypeAlterQueueRequest,
		&quirev1.AlterQueueRequest{Topic: "t", Queue: q.name, Settings: &quirev1.QueueSettings{Values: values}})
	return err
}

func (q *simQueue) fate(name ident.Timestamp) *recordHistory {
	f := q.fates[name]
	if f == nil {
		i := slices.IndexFunc(q.w.topic.all, func(r *simRecord) bool { return r.name == name })
		f = &recordHistory{simRecord: q.w.topic.all[i]}
		f.free = f.notBefore.Time()
		q.fates[name] = f
	}
	return f
}

// consume performs random consumer operations, including invalid ones.
func (u *user) consume(queues []*simQueue) {
	for !u.w.isCalm() {
		<-time.After(u.draw(500 * time.Millisecond)) // see world.travel
		q, what := queues[u.rng.IntN(len(queues))], u.rng.IntN(10)
		switch {
		case what < 4:
			n, _ := q.claim(u, 1+what, u.draw(2*time.Second))
			if u.rng.IntN(3) == 0 {
				q.ackLast(u, n)
			}
		case what < 8:
			q.settle(u, queues[u.rng.IntN(len(queues))])
		default:
			q.settleDead(u)
		}
	}
}

func (q *simQueue) claim(u *user, n int, wait time.Duration) (got int, err error) {
	asked, lease := time.Now(), time.Second+u.draw(9*time.Second)
	q.w.mu.Lock()
	if q.claiming {
		q.w.mu.Unlock()
		return 0, nil
	}
	q.claiming = true
	q.w.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), wait+20*time.Second)
	defer cancel()
	res, err := request[*quirev1.ClaimResponse](ctx, u, wire.TypeClaimRequest, &quirev1.ClaimRequest{
		Topic: "t", Queue: q.name, Max: uint32(n), LeaseMs: uint64(lease.Milliseconds()), WaitMs: uint32(wait.Milliseconds()),
	})
	q.w.mu.Lock()
	defer q.w.mu.Unlock()
	q.claiming = false
	if err != nil {
		return 0, err
	}
	for _, r := range res.Records {
		g := &grant{
			recordHistory: q.fate(ident.Timestamp(r.AppendTimeUs)), receipt: r.Receipt, attempt: r.Attempt,
			asked: asked, answered: time.Now(), until: asked.Add(lease.Truncate(time.Millisecond)),
		}
		q.given(g)
		g.grants, q.grants = append(g.grants, g), append(q.grants, g)
		q.w.counts["claimed"]++
	}
	return len(res.Records), nil
}

// given checks a delivery against the invariants.
func (q *simQueue) given(g *grant) {
	w, now := q.w, time.Now()
	w.note("%s of %s at %v is handed out by coordinator %d, attempt %d, since %v for %v", g.value, q.name, g.place, q.coordinator(g), g.attempt, now.Sub(g.asked), g.until.Sub(g.asked))
	switch {
	case !g.recordHistory.acked.IsZero() && g.recordHistory.acked.Before(g.asked):
		w.fail("Q3: %s of %s is handed out after it was acked", g.value, q.name)
	case !g.died.IsZero() && g.died.Before(g.asked):
		w.fail("Q2: %s of %s is handed out and a dead letter", g.value, q.name)
	case now.Before(g.free):
		w.fail("Q5: %s of %s is handed out %v too early", g.value, q.name, g.free.Sub(now))
	}
	for _, o := range g.grants {
		if sealOf(o) != sealOf(g) {
			continue
		}
		if g.after(o) && g.answered.Before(o.until) || o.after(g) && o.answered.Before(g.until) {
			w.fail("I11: %s of %s is under two leases", g.value, q.name)
		}
		if o.attempt == g.attempt {
			w.fail("I11: %s of %s has attempt %d twice", g.value, q.name, g.attempt)
		}
	}
	if !q.ordered || g.notBefore > 0 {
		return
	}
	for _, r := range w.topic.all {
		if r.key != g.key || r.notBefore > 0 || r.name == g.name {
			continue
		}
		if r.name > g.name {
			if f := q.fates[r.name]; f != nil && slices.ContainsFunc(f.grants, func(o *grant) bool { return o.answered.Before(g.asked) }) {
				w.fail("S4: %s of %s is handed out again after %s, which has the same key", g.value, q.name, r.value)
			}
			continue
		}
		if r.gone {
			continue
		}
		if f := q.fates[r.name]; f == nil || f.acked.IsZero() && !f.maybe && f.acking == 0 && f.died.IsZero() {
			w.fail("S4: %s of %s is handed out before %s, which has the same key", g.value, q.name, r.value)
		}
	}
}

// after reports whether g is known to have been granted after o.
func (g *grant) after(o *grant) bool {
	if sealOf(o) == sealOf(g) {
		return o.attempt < g.attempt
	}
	return o.answered.Before(g.asked)
}

// sealOf returns the start of g's receipt, which identifies the coordinator.
func sealOf(g *grant) string { return g.receipt[:10] }

// coordinator returns the sequence number of the coordinator that granted g.
func (q *simQueue) coordinator(g *grant) int {
	if !slices.Contains(q.seals, sealOf(g)) {
		q.seals = append(q.seals, sealOf(g))
	}
	return slices.Index(q.seals, sealOf(g))
}

// settle sends a settle request for an earlier lease, possibly one of the other queue.
func (q *simQueue) settle(u *user, other *simQueue) {
	w := q.w
	w.mu.Lock()
	from := q.grants
	if u.rng.IntN(10) == 0 {
		from = other.grants
	}
	if len(from) == 0 {
		w.mu.Unlock()
		return
	}
	g := from[len(from)-1-u.rng.IntN(min(len(from), 6))]
	verdict := []quirev1.SettleRequest_Verdict{
		ack, ack, ack, ack, ack, nack, nack, quirev1.SettleRequest_VERDICT_REJECT, quirev1.SettleRequest_VERDICT_EXTEND,
	}[u.rng.IntN(9)]
	w.mu.Unlock()
	q.say(u, g, verdict, u.draw(15*time.Second).Truncate(time.Millisecond))
}

// ackLast acks the n most recently delivered records.
func (q *simQueue) ackLast(u *user, n int) {
	q.w.mu.Lock()
	last := slices.Clone(q.grants[len(q.grants)-n:])
	q.w.mu.Unlock()
	for _, g := range last {
		q.say(u, g, ack, 0)
	}
}

// say sends a settle request for one lease. d is the delay of a nack or the duration of an extension.
func (q *simQueue) say(u *user, g *grant, verdict quirev1.SettleRequest_Verdict, d time.Duration) {
	w := q.w
	m := &quirev1.SettleRequest{Topic: "t", Queue: q.name, Verdict: verdict, Receipts: []string{g.receipt}}
	asked := time.Now()
	w.mu.Lock()
	late := slices.ContainsFunc(g.grants, func(o *grant) bool { return o.after(g) })
	switch verdict {
	case ack:
		g.acking++
		g.until = time.Time{}
	case quirev1.SettleRequest_VERDICT_EXTEND:
		d = max(d, time.Second)
		m.LeaseMs = uint64(d.Milliseconds())
		if end := asked.Add(d); end.Before(g.until) {
			g.until = end
		}
		g.extending++
	case nack:
		m.DelayMs = uint64(d.Milliseconds())
		if back := asked.Add(d); g.back.IsZero() || back.Before(g.back) {
			g.back = back
		}
		g.until = time.Time{} // the record may be redelivered from now on
	}
	w.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second+u.draw(20*time.Second))
	defer cancel()
	res, err := request[*quirev1.SettleResponse](ctx, u, wire.TypeSettleRequest, m)
	maybe := isMaybe(err)
	for verdict == ack && err != nil && maybe { // retry until the outcome is known, as clients do
		if <-time.After(u.draw(time.Second)); ctx.Err() != nil { // see world.travel
			break
		}
		res, err = request[*quirev1.SettleResponse](ctx, u, wire.TypeSettleRequest, m)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.note("%v of %s of %s, attempt %d of coordinator %d, since %v: %v %v", verdict, g.value, q.name, g.attempt, q.coordinator(g), time.Since(asked), res, err)
	if verdict == ack {
		g.acking--
	}
	if err != nil {
		if verdict == ack && q.fates[g.name] == g.recordHistory && (maybe || isMaybe(err)) {
			g.maybe = true
			w.counts["unknown outcomes"]++
		}
		return
	}
	if len(res.Refused) > 0 {
		w.counts["refused"]++
		return
	}
	w.counts[verdict.String()]++
	if q.fates[g.name] != g.recordHistory {
		w.fail("Q4: %s takes a receipt of another queue", q.name)
		return
	}
	if late && (verdict == ack && !g.acked || verdict == quirev1.SettleRequest_VERDICT_EXTEND) {
		w.fail("Q4: %v of %s of %s is taken although somebody else has it", verdict, g.value, q.name)
	}
	switch verdict {
	case ack:
		g.acked = true
		if g.recordHistory.acked.IsZero() {
			g.recordHistory.acked = time.Now()
		}
	case nack:
		if !slices.ContainsFunc(g.grants, func(o *grant) bool { return o.after(g) }) {
			g.free = g.back
		}
	case quirev1.SettleRequest_VERDICT_EXTEND:
		g.extending--
		if end := asked.Add(d); !g.until.IsZero() && (end.Before(g.until) || g.extending == 0 && g.extended.Before(asked)) {
			g.until = end
		}
		g.extended = time.Now()
	}
}

// isMaybe says whether a request that ended with err may have had an effect.
func isMaybe(err error) bool {
	return err != nil && status.Lookup(status.CodeOf(err)).Outcome == status.MaybeApplied
}

// settleDead redrives or discards dead letters, some of them repeatedly.
func (q *simQueue) settleDead(u *user) {
	w := q.w
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	page, err := request[*quirev1.ListDeadLettersResponse](ctx, u, wire.TypeListDeadLettersRequest, &quirev1.ListDeadLettersRequest{Topic: "t", Queue: q.name})
	if err != nil || len(page.Letters) == 0 {
		return
	}
	w.mu.Lock()
	chosen, redrive, times := page.Letters[u.rng.IntN(len(page.Letters))], u.rng.IntN(3) > 0, 1+u.rng.IntN(3)
	name := ident.Timestamp(chosen.Record.AppendTimeUs)
	l := q.letters[name]
	if l == nil {
		l = &letter{value: string(chosen.Record.Value)}
		q.letters[name] = l
	}
	l.redriven = l.redriven || redrive
	w.mu.Unlock()
	for range times {
		w.mu.Lock()
		settled := l.settled
		w.mu.Unlock()
		res, err := request[*quirev1.SettleDeadLettersResponse](ctx, u, wire.TypeSettleDeadLettersRequest,
			&quirev1.SettleDeadLettersRequest{Topic: "t", Queue: q.name, Ids: []string{chosen.Id}, Redrive: redrive})
		w.mu.Lock()
		w.note("dead letter %s of %s is settled, redrive %v: %v %v", l.value, q.name, redrive, res, err)
		w.mu.Unlock()
		if err != nil || len(res.Unknown) > 0 {
			continue
		}
		w.mu.Lock()
		if settled {
			w.fail("Q2: dead letter %s of %s is settled a second time", l.value, q.name)
		}
		l.settled, l.again = true, l.again || redrive
		w.counts["dead letters settled"]++
		w.mu.Unlock()
	}
}

// settleAll acks the remaining records after the faults have stopped, and checks that none is missing.
func (q *simQueue) settleAll(u *user) {
	w := q.w
	var left *quirev1.DescribeQueueResponse
	for began := time.Now(); ; {
		if time.Since(began) > settleTimeout {
			w.fail("no progress: %s has %v", q.name, left)
			return
		}
		n, err := q.claim(u, 100, time.Second)
		q.ackLast(u, n)
		if n > 0 || err != nil {
			continue
		}
		left, err = request[*quirev1.DescribeQueueResponse](context.Background(), u, wire.TypeDescribeQueueRequest, &quirev1.DescribeQueueRequest{Topic: "t", Queue: q.name})
		if err == nil && left.Depth == 0 {
			break
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	missing, gone := uint64(0), uint64(0)
	for _, r := range w.topic.all {
		f := q.fate(r.name)
		switch {
		case !f.acked.IsZero() && !f.died.IsZero():
			w.fail("Q2: %s of %s is acked and a dead letter", r.value, q.name)
		case !f.acked.IsZero() || f.maybe || !f.died.IsZero():
		case r.gone:
			missing++
		default:
			w.fail("progress: %s of %s, at %v, was never settled", r.value, q.name, r.place)
		}
		if r.gone {
			gone++
		}
	}
	if len(left.Brokers) > 1 {
		w.counts[q.name+" cut"]++
	}
	w.counts["records missed"] += int(left.Missed)
	if left.Missed < missing || left.Missed > gone {
		w.fail("retention: %s has missed %d records, and says %d", q.name, missing, left.Missed)
	}
}

// checkLetters checks that each redriven dead letter was appended exactly once, and that no other dead letter
// has disappeared.
func (w *world) checkLetters(queues []*simQueue) {
	w.mu.Lock()
	defer w.mu.Unlock()
	least, most := map[string]int{}, map[string]int{}
	for _, r := range w.topic.all {
		if r.again {
			least[r.value]--
			most[r.value]--
		}
	}
	for _, q := range queues {
		for name, f := range q.fates {
			l := q.letters[name]
			if !f.died.IsZero() && l == nil && !q.keeps(f) {
				w.fail("Q2: dead letter %s of %s has gone", f.value, q.name)
			}
			if l != nil && l.redriven {
				most[l.value]++
			}
			if l != nil && l.again {
				least[l.value]++
			}
		}
	}
	for value := range most {
		if least[value] > 0 || most[value] < 0 {
			w.fail("Q2: %s was redriven, and is there %d times less, or %d more", value, least[value], -most[value])
		}
	}
}

// keeps reports whether a dead letter is stored for f.
func (q *simQueue) keeps(f *recordHistory) bool {
	for key, v := range q.w.caches["_quire.dead"].values {
		if key[0] != 0xff && !statestore.IsReservation(v.Value) && queueOf(key) == q.name && placeOf(key) == f.place {
			return true
		}
	}
	return false
}

// queueOf returns the queue name in the key of a dead letter or a scheduled record.
func queueOf(key string) string {
	return key[1+1+len(ident.TopicID{}):][:key[0]]
}

func placeOf(key string) keyindex.Place {
	at := []byte(key[len(key)-16:])
	return keyindex.Place{Range: ident.RangeID(binary.BigEndian.Uint64(at)), Offset: ident.Offset(binary.BigEndian.Uint64(at[8:]))}
}
