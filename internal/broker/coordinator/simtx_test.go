package coordinator_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// Every input takes effect exactly once and every response is true, while brokers crash or are deposed, targets are
// down, queues are sharded, and requests and writes are lost, repeated or applied late.
func TestTransactionsAreExactlyOnceUnderFaults(t *testing.T) {
	first, last := seeds(t)
	if os.Getenv(seedVariable)+os.Getenv(countVariable) == "" {
		last = first + (last-first)/5
	}
	sum := map[string]int{}
	for seed := first; seed <= last && !t.Failed(); seed++ {
		var w *world
		synctest.Test(t, func(*testing.T) { w = liveTransactions(seed) })
		for what, n := range w.counts {
			sum[what] += n
		}
		if len(w.broken) > 0 {
			t.Log(strings.Join(w.trace, "\n")) // before the errors, so that the end of the output shows them
		}
		for _, broken := range w.broken[:min(len(w.broken), 3)] {
			t.Errorf("seed %d: %s\n\tagain: %s=%d go test ./internal/broker/coordinator -run %s", seed, broken, seedVariable, seed, t.Name())
		}
	}
	t.Log(sum)
	for _, what := range []string{"committed", "repeated", "late entries", "condition_failed", "stale_receipt", "member_fenced", "unknown_outcome"} {
		if sum[what] == 0 && last > first && !t.Failed() {
			t.Errorf("no run had the event %q", what)
		}
	}
}

// txChecker compares the effects that the targets have applied with what the clients were told. Its fields are guarded
// by world.mu.
type txChecker struct {
	w        *world
	attempts []*attempt
	// winners holds the attempt whose effects each input has.
	winners map[string]*attempt
}

// attempt is one run of a handler. It puts keys, adds to a counter and appends to two logs.
type attempt struct {
	id int
	// inputs names the jobs or records, or the message ID.
	inputs  []string
	request *quirev1.CommitRequest
	// serial holds the versions that the handler saw of keys which no other attempt may write in the meantime.
	serial map[string]int
	// applied counts the applications of each effect. noEffect is the response that rules them out, if any.
	applied  map[string]int
	noEffect error
}

var simTargetNames = []string{"state", "sums", "events", "audit"}

func liveTransactions(seed uint64) *world {
	w := newWorld(seed, seed%2 == 0, true) // always traced, because receipts are random and a seed may not repeat a run
	c := &txChecker{w: w, winners: map[string]*attempt{}}
	queues := w.openQueues()
	w.mu.Lock()
	w.targets = &simTargets{
		last: map[simRoute]outbox.ID{}, held: map[simRoute][]outbox.ID{}, versions: map[string]int{},
		downUntil: map[string]time.Time{}, applied: c.applied,
	}
	w.mu.Unlock()
	w.withLateWrites()
	w.level.Store(outbox.Level)
	if seed%3 == 0 {
		w.withMoves()
		w.users.Go(w.user().moveReaders)
	}
	for i := range 4 {
		worker := w.user()
		w.users.Go(func() {
			for !w.isCalm() {
				time.Sleep(worker.draw(300 * time.Millisecond))
				c.work(worker, queues[i%2])
			}
		})
	}
	for range 2 {
		reader, sender := w.user(), w.user()
		w.users.Go(func() { c.share(reader, w.isCalm) })
		w.users.Go(func() { c.sendMessages(sender) })
	}
	w.users.Go(w.user().write)
	w.faults.Go(w.user().stopTargets)
	w.faults.Go(w.injectFaults)
	w.faults.Wait()
	w.users.Wait()
	c.awaitDrained()
	c.finishAll(w.user(), queues)
	c.awaitDrained()
	c.checkComplete(queues)
	w.close()
	return w
}

// stopTargets makes targets reject deliveries, often for longer than a lease or a session lasts.
func (u *user) stopTargets() {
	for !u.w.isCalm() {
		<-time.After(u.draw(12 * time.Second)) // see world.travel
		u.w.mu.Lock()
		u.w.targets.downUntil[simTargetNames[u.rng.IntN(len(simTargetNames))]] = time.Now().Add(u.draw(5 * time.Second))
		u.w.mu.Unlock()
	}
}

// newAttempt adds effects to a request: a put of each key in serial, and sometimes a conditional put.
func (c *txChecker) newAttempt(u *user, req *quirev1.CommitRequest, inputs, serial []string) *attempt {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	a := &attempt{id: len(c.attempts), inputs: inputs, request: proto.CloneOf(req), serial: map[string]int{}, applied: map[string]int{}}
	c.attempts = append(c.attempts, a)
	at, _ := cursors.Decode(req.Member.GetCursor())
	c.w.note("attempt %d for %v starts, by member %x at %v", a.id, inputs, req.Member.GetMember(), at.Entries)
	tag, versions := []byte(strconv.Itoa(a.id)), c.w.targets.versions
	a.request.Topic, a.request.Effects = "t", []*quirev1.Effect{
		{Kind: quirev1.Effect_KIND_APPEND, Target: 2, Key: tag, Value: tag},
		{Kind: quirev1.Effect_KIND_ADD, Target: 1, Key: tag, Delta: 1},
		{Kind: quirev1.Effect_KIND_APPEND, Target: 3, Value: tag},
	}
	for _, name := range simTargetNames {
		a.request.Targets = append(a.request.Targets, &quirev1.Target{Topic: name})
	}
	if u.rng.IntN(3) == 0 {
		seen := versions["shared"] - u.rng.IntN(4)/3 // sometimes outdated
		a.request.Effects = append(a.request.Effects, &quirev1.Effect{
			Kind: quirev1.Effect_KIND_PUT, Key: []byte("shared"), Value: tag, IfVersion: versionOf(max(seen, 0)).String(),
		})
	}
	for _, key := range serial {
		if _, known := a.serial[key]; !known {
			a.serial[key] = versions[key]
			a.request.Effects = append(a.request.Effects, &quirev1.Effect{Kind: quirev1.Effect_KIND_PUT, Key: []byte(key), Value: tag})
		}
	}
	return a
}

// applied checks an effect that a target is applying.
func (c *txChecker) applied(e *outbox.Effect) {
	tag := e.Value
	if e.Kind == outbox.Add {
		tag = e.Key
	}
	id, _ := strconv.Atoi(string(tag))
	w, a, what := c.w, c.attempts[id], e.Topic.Name+" "+string(e.Key)
	w.note("attempt %d for %v writes %s", id, a.inputs, what)
	if a.applied[what]++; a.applied[what] > 1 {
		w.fail("attempt %d writes %s twice", id, what)
	}
	if a.noEffect != nil {
		w.fail("attempt %d writes %s after the response %v", id, what, a.noEffect)
	}
	for _, input := range a.inputs {
		if other := c.winners[input]; other != nil && other != a {
			w.fail("%s has the effects of attempts %d and %d", input, other.id, id)
		}
		c.winners[input] = a
	}
	if seen, serial := a.serial[string(e.Key)]; serial && e.Kind == outbox.Put && seen != w.targets.versions[string(e.Key)] {
		w.fail("attempt %d was given its input before the earlier effects on key %s were applied", id, e.Key)
	}
}

// commit sends an attempt until it has a final response, which it checks. The client may die instead, and the network
// may repeat the request later.
func (c *txChecker) commit(u *user, a *attempt) (res *quirev1.CommitResponse, err error) {
	w := c.w
	w.mu.Lock()
	copies, dies := !w.calm && u.rng.IntN(5) == 0, !w.calm && u.rng.IntN(10) == 0
	w.mu.Unlock()
	if copies {
		network := w.user()
		w.users.Go(func() {
			<-time.After(network.draw(time.Millisecond << network.rng.IntN(15))) // see world.travel
			_, _ = c.send(network, a, true)
		})
	}
	for ambiguous, began := copies, time.Now(); ; {
		res, err = c.send(u, a, ambiguous)
		if err == nil || dies || isFinal(err) {
			return res, err
		}
		if time.Since(began) > faultDuration+time.Minute {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.fail("attempt %d never gets a final response: %v", a.id, err)
			return res, err
		}
		ambiguous = ambiguous || isMaybe(err)
		<-time.After(u.draw(time.Second)) // see world.travel
	}
}

func isFinal(err error) bool {
	return status.IsPermanent(err) || !status.Lookup(status.CodeOf(err)).Retryable
}

// send sends an attempt once. ambiguous is true if another copy of it may have committed.
func (c *txChecker) send(u *user, a *attempt, ambiguous bool) (*quirev1.CommitResponse, error) {
	res, err := request[*quirev1.CommitResponse](context.Background(), u, wire.TypeCommitRequest, a.request)
	w := c.w
	w.mu.Lock()
	defer w.mu.Unlock()
	w.note("attempt %d for %v: %v %v", a.id, a.inputs, res, err)
	switch code := status.CodeOf(err); {
	case err == nil:
		w.counts[map[bool]string{false: "committed", true: "repeated"}[res.Repeated]]++
		winner := a
		if a.request.MessageId != nil && res.Repeated {
			winner = c.winners[a.inputs[0]]
		}
		if winner == nil || len(winner.applied) != len(winner.request.Effects) {
			w.fail("attempt %d has succeeded, but its effects are not all applied", a.id)
		}
	case code == status.ConditionFailed, code == status.StaleReceipt, isFinal(err) && !isMaybe(err) && !ambiguous:
		if w.counts[string(code)]++; len(a.applied) > 0 {
			w.fail("attempt %d has effects, but the response is %v", a.id, err)
		}
		a.noEffect = err
	default:
		w.counts[string(code)]++
	}
	return res, err
}

func inputName(reader string, record ident.Timestamp) string { return fmt.Sprint(reader, " ", record) }

// work claims some jobs and commits them, possibly twice with different effects. It returns the number of jobs.
func (c *txChecker) work(u *user, q *simQueue) int {
	res, err := request[*quirev1.ClaimResponse](context.Background(), u, wire.TypeClaimRequest, &quirev1.ClaimRequest{
		Topic: "t", Queue: q.name, Max: uint32(1 + u.rng.IntN(3)), LeaseMs: 1500, WaitMs: 500,
	})
	if err != nil || len(res.Records) == 0 {
		c.w.mu.Lock()
		defer c.w.mu.Unlock()
		c.w.note("a claim of %s gets nothing: %v", q.name, err)
		return 0
	}
	req := &quirev1.CommitRequest{Queue: q.name}
	var inputs, serial []string
	for _, r := range res.Records {
		req.Receipts, inputs = append(req.Receipts, r.Receipt), append(inputs, inputName(q.name, ident.Timestamp(r.AppendTimeUs)))
		if q.ordered {
			serial = append(serial, q.name+" "+string(r.Key))
		}
	}
	a := c.newAttempt(u, req, inputs, serial)
	switch what := u.rng.IntN(12); {
	case c.w.isCalm():
	case what == 0:
		<-time.After(u.draw(3 * time.Second)) // the leases may expire; see world.travel
	case what < 3:
		rival := c.w.user()
		other := c.newAttempt(rival, req, inputs, serial)
		c.w.users.Go(func() { _, _ = c.commit(rival, other) })
	case what == 3:
		rival := c.w.user()
		c.w.users.Go(func() {
			<-time.After(rival.draw(20 * time.Millisecond)) // see world.travel
			_, _ = request[*quirev1.SettleResponse](context.Background(), rival, wire.TypeSettleRequest,
				&quirev1.SettleRequest{Topic: "t", Queue: q.name, Verdict: nack, Receipts: req.Receipts})
		})
	}
	_, _ = c.commit(u, a)
	return len(res.Records)
}

// sendMessages commits transactions without an input. Both senders use the same message IDs.
func (c *txChecker) sendMessages(u *user) {
	for n := 0; !c.w.isCalm(); n++ {
		<-time.After(u.draw(time.Second)) // see world.travel
		id := fmt.Sprint("message ", int(time.Since(c.w.began)/time.Second))
		_, _ = c.commit(u, c.newAttempt(u, &quirev1.CommitRequest{MessageId: []byte(id)}, []string{id}, nil))
	}
}

// txMember is a group member that commits everything that it reads with transactions.
type txMember struct {
	*user
	id, turn, transactions uint64
	at                     cursors.Cursor
}

func (m *txMember) sync(req *quirev1.SyncGroupRequest) (*quirev1.SyncGroupResponse, error) {
	req.Topic, req.Group, req.Member, req.Transactions = "t", "g", m.id, m.transactions
	res, err := request[*quirev1.SyncGroupResponse](context.Background(), m.user, wire.TypeSyncGroupRequest, req)
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	at, _ := cursors.Decode(res.GetCursor())
	m.w.note("member %x, turn %d, joins %v, commits %v, leaves %v: turn %d at %v, %v",
		m.id, req.Turn, req.Join, req.Cursor != "", req.Leave, res.GetTurn(), at.Entries, err)
	return res, err
}

// share joins the group again and again until done returns true.
func (c *txChecker) share(u *user, done func() bool) {
	for !done() {
		m := &txMember{user: u, id: u.rng.Uint64() | 1}
		_, err := m.sync(&quirev1.SyncGroupRequest{Join: true, SessionMs: 2000})
		for <-time.After(u.draw(300 * time.Millisecond)); err == nil && !done(); <-time.After(u.draw(600 * time.Millisecond)) {
			err = c.poll(m)
		}
		if u.rng.IntN(2) == 0 {
			_, _ = m.sync(&quirev1.SyncGroupRequest{Leave: true})
		}
	}
}

// poll adopts the member's latest assignment, and then reads and commits some records.
func (c *txChecker) poll(m *txMember) error {
	res, err := m.sync(&quirev1.SyncGroupRequest{Turn: m.turn, HeardTurn: ^uint64(0)})
	if err != nil {
		return err
	}
	m.turn = res.Turn
	if m.at, err = cursors.Decode(res.Cursor); err != nil || len(m.at.KeyRanges()) == 0 {
		return err
	}
	inputs, serial, cursor := c.read(m)
	if len(inputs) == 0 {
		if cursor != "" { // pass any gap
			_, err = m.sync(&quirev1.SyncGroupRequest{Turn: m.turn, HeardTurn: m.turn, Cursor: cursor})
		}
		return err
	}
	m.transactions++
	member := &quirev1.SyncGroupRequest{Group: "g", Member: m.id, Turn: m.turn, HeardTurn: m.turn, Cursor: cursor, Transactions: m.transactions}
	a := c.newAttempt(m.user, &quirev1.CommitRequest{Member: member}, inputs, serial)
	calm := c.w.isCalm()
	if calm || m.rng.IntN(12) > 0 { // otherwise the request is lost
		if _, err = c.commit(m.user, a); err == nil || calm {
			return err
		}
	}
	switch m.rng.IntN(3) {
	case 0: // A careless client commits the cursor although the transaction has failed.
		_, err = m.sync(&quirev1.SyncGroupRequest{Turn: m.turn, HeardTurn: m.turn, Cursor: cursor})
	case 1: // It runs its handler again.
		_, err = c.commit(m.user, c.newAttempt(m.user, &quirev1.CommitRequest{Member: member}, inputs, serial))
	default: // It gives up keys while the transaction may be in progress.
		if res, err = m.sync(&quirev1.SyncGroupRequest{Turn: m.turn, HeardTurn: ^uint64(0)}); err == nil {
			_, _ = m.sync(&quirev1.SyncGroupRequest{Turn: res.Turn, HeardTurn: res.Turn})
			err = context.Canceled
		}
	}
	return err
}

func (c *txChecker) read(m *txMember) (inputs, serial []string, cursor string) {
	w := c.w
	w.mu.Lock()
	b := w.brokers[m.rng.IntN(len(w.brokers))]
	w.mu.Unlock()
	d, err := b.Fetch(context.Background(), logreader.FetchRequest{Start: logreader.Start{Kind: logreader.StartCursor, Cursor: m.at.Encode()}, MaxRecords: 4})
	if err != nil {
		return nil, nil, ""
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range d.Slices {
		h, _ := batch.ParseHeader(s.Batch)
		r := w.topic.logs[ident.RangeID(h.Epoch)][h.Base]
		inputs, serial = append(inputs, inputName("group", r.name)), append(serial, "group "+r.key)
	}
	return inputs, serial, d.Cursor
}

// awaitDrained checks that the state stores lose all their entries without any request from a client.
func (c *txChecker) awaitDrained() {
	w := c.w
	for began := time.Now(); ; <-time.After(time.Second) { // see world.travel
		w.mu.Lock()
		left := 0
		for _, name := range statestore.StateTopics() {
			for key := range w.caches[name].values {
				if key[0] == statestore.EntryKind {
					left++
				}
			}
		}
		late := time.Since(began) > 2*time.Minute
		if left > 0 && late {
			w.fail("%d entries are never finished", left)
		}
		w.mu.Unlock()
		if left == 0 || late {
			return
		}
	}
}

// finishAll processes the remaining inputs after the faults have stopped.
func (c *txChecker) finishAll(u *user, queues []*simQueue) {
	deadline := time.Now().Add(2 * time.Minute)
	for _, q := range queues {
		for c.missing(q.name, q) != nil && time.Now().Before(deadline) {
			c.work(u, q)
		}
	}
	c.share(u, func() bool { return c.missing("group", nil) == nil || time.Now().After(deadline.Add(time.Minute)) })
	for _, q := range append(queues, nil) {
		reader := "group"
		if q != nil {
			reader = q.name
		}
		if r := c.missing(reader, q); r != nil {
			c.w.mu.Lock()
			c.w.fail("%s has no effects", inputName(reader, r.name))
			c.w.mu.Unlock()
		}
	}
}

// missing returns a record that has neither effects nor a dead letter and is still in the log, or nil.
func (c *txChecker) missing(reader string, q *simQueue) *simRecord {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	i := slices.IndexFunc(c.w.topic.all, func(r *simRecord) bool {
		return !r.gone && c.winners[inputName(reader, r.name)] == nil && (q == nil || q.fate(r.name).died.IsZero())
	})
	if i < 0 {
		return nil
	}
	return c.w.topic.all[i]
}

// checkComplete checks that every attempt has all of its effects or none, and that no job has both effects and a dead
// letter.
func (c *txChecker) checkComplete(queues []*simQueue) {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	for _, a := range c.attempts {
		if n := len(a.applied); n > 0 && n != len(a.request.Effects) {
			c.w.fail("attempt %d for %v has only the effects %v", a.id, a.inputs, a.applied)
		}
	}
	for _, q := range queues {
		for name, f := range q.fates {
			if !f.died.IsZero() && c.winners[inputName(q.name, name)] != nil {
				c.w.fail("%s has effects and is a dead letter", inputName(q.name, name))
			}
		}
	}
}
