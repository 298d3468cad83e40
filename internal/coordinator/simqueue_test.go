package coordinator_test

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/ledger"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// simQueue is a queue as its consumers see it, and what they have been told of each record. The
// world's lock is that of its fields.
type simQueue struct {
	w       *world
	name    string
	ordered bool
	fates   map[ident.Timestamp]*fate
	letters map[ident.Timestamp]*letter
	// grants are those that a consumer may still say something about.
	grants []*grant
	// seals are those of its coordinators.
	seals []string
	// claiming: somebody waits for a record. Of two who do nobody could say who gets the next one.
	claiming bool
}

// fate is what has become of a record in a queue.
type fate struct {
	*simRecord
	grants []*grant
	// acked is when an ack was answered, maybe: one may have been made; acking are on their way.
	acked  time.Time
	maybe  bool
	acking int
	// died is when it was written as a dead letter.
	died time.Time
	// free is when it may be handed out at the earliest.
	free time.Time
}

// grant is a record in the hands of a consumer.
type grant struct {
	*fate
	receipt string
	attempt uint32
	// It was claimed between asked and answered. until is when the lease ends at the earliest, which is
	// zero as soon as a verdict was sent.
	asked, answered, until time.Time
	// extending are extensions of which the outcome is not known, extended is when one was answered
	// last: of two at a time nobody can say which the lease has.
	extending int
	extended  time.Time
	// back is when it may be handed out again at the earliest by the nacks that were sent.
	back  time.Time
	acked bool
}

// letter is a dead letter that somebody has seen.
type letter struct {
	value string
	// redriven: somebody has wanted that, again: it was answered that it is, settled: that it is redriven
	// or discarded.
	redriven, again, settled bool
}

// openQueues makes a queue that keeps the order of keys, and one that does not.
func (w *world) openQueues() (list []*simQueue) {
	u := w.user()
	for _, name := range []string{"plain", "ordered"} {
		q := &simQueue{w: w, name: name, ordered: name == "ordered", fates: map[ident.Timestamp]*fate{}, letters: map[ident.Timestamp]*letter{}}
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
			return // the value of a record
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

func (q *simQueue) fate(name ident.Timestamp) *fate {
	f := q.fates[name]
	if f == nil {
		i := slices.IndexFunc(q.w.topic.all, func(r *simRecord) bool { return r.name == name })
		f = &fate{simRecord: q.w.topic.all[i]}
		f.free = f.notBefore.Time()
		q.fates[name] = f
	}
	return f
}

// consume does what consumers do, also what they should not.
func (u *user) consume(queues []*simQueue) {
	for !u.w.isCalm() {
		time.Sleep(u.draw(500 * time.Millisecond))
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
			fate: q.fate(ident.Timestamp(r.AppendTimeUs)), receipt: r.Receipt, attempt: r.Attempt,
			asked: asked, answered: time.Now(), until: asked.Add(lease.Truncate(time.Millisecond)),
		}
		q.given(g)
		g.grants, q.grants = append(g.grants, g), append(q.grants, g)
		q.w.counts["claimed"]++
	}
	return len(res.Records), nil
}

// given checks a record that was handed out.
func (q *simQueue) given(g *grant) {
	w, now := q.w, time.Now()
	w.note("%s of %s at %v is handed out by coordinator %d, attempt %d, since %v for %v", g.value, q.name, g.place, q.coordinator(g), g.attempt, now.Sub(g.asked), g.until.Sub(g.asked))
	switch {
	case !g.fate.acked.IsZero() && g.fate.acked.Before(g.asked):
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

// after says whether the record was given to o before, as far as that can be known.
func (g *grant) after(o *grant) bool {
	if sealOf(o) == sealOf(g) {
		return o.attempt < g.attempt
	}
	return o.answered.Before(g.asked)
}

// sealOf tells the coordinators of a queue apart: it begins their receipts.
func sealOf(g *grant) string { return g.receipt[:10] }

// coordinator numbers them.
func (q *simQueue) coordinator(g *grant) int {
	if !slices.Contains(q.seals, sealOf(g)) {
		q.seals = append(q.seals, sealOf(g))
	}
	return slices.Index(q.seals, sealOf(g))
}

// settle says something about a record that somebody had once, or that another queue gave.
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

// ackLast acks the records that were handed out last.
func (q *simQueue) ackLast(u *user, n int) {
	q.w.mu.Lock()
	last := slices.Clone(q.grants[len(q.grants)-n:])
	q.w.mu.Unlock()
	for _, g := range last {
		q.say(u, g, ack, 0)
	}
}

// say gives a verdict on one record. The duration is the delay of a nack, or the lease of an extension.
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
		g.until = time.Time{} // it may be given to others from now on
	}
	w.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), time.Second+u.draw(20*time.Second))
	defer cancel()
	res, err := request[*quirev1.SettleResponse](ctx, u, wire.TypeSettleRequest, m)
	maybe := isMaybe(err)
	for verdict == ack && err != nil && maybe { // until it is known, as clients do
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
		if verdict == ack && q.fates[g.name] == g.fate && (maybe || isMaybe(err)) {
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
	if q.fates[g.name] != g.fate {
		w.fail("Q4: %s takes a receipt of another queue", q.name)
		return
	}
	if late && (verdict == ack && !g.acked || verdict == quirev1.SettleRequest_VERDICT_EXTEND) {
		w.fail("Q4: %v of %s of %s is taken although somebody else has it", verdict, g.value, q.name)
	}
	switch verdict {
	case ack:
		g.acked = true
		if g.fate.acked.IsZero() {
			g.fate.acked = time.Now()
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
	return err != nil && status.Lookup(status.CodeOf(err)).Outcome == status.Maybe
}

// settleDead redrives or discards dead letters, some of them again.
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

// settleAll acks what is left when it is calm, and sees that nothing is missing.
func (q *simQueue) settleAll(u *user) {
	w := q.w
	var left *quirev1.DescribeQueueResponse
	for began := time.Now(); ; {
		if time.Since(began) > patience {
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

// checkLetters sees that the dead letters that were redriven are in the topic once again each, and that
// none has gone by itself.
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

// keeps says whether there is the dead letter of a record.
func (q *simQueue) keeps(f *fate) bool {
	for key, v := range q.w.caches["_quire.dead"].values {
		if key[0] != 0xff && !ledger.IsReservation(v.Value) && queueOf(key) == q.name && placeOf(key) == f.place {
			return true
		}
	}
	return false
}

// queueOf and placeOf read the keys of dead letters and of the schedule.
func queueOf(key string) string {
	return key[1+1+len(ident.TopicID{}):][:key[0]]
}

func placeOf(key string) keytable.Place {
	at := []byte(key[len(key)-16:])
	return keytable.Place{Range: ident.RangeID(binary.BigEndian.Uint64(at)), Offset: ident.Offset(binary.BigEndian.Uint64(at[8:]))}
}
