package leader

import (
	"fmt"
	"iter"
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/status"
)

// ruleTopic is a topic whose ranges a script can roll, fail over, split and merge. It implements Segments.
type ruleTopic struct {
	t        *testing.T
	entry    *catalog.Topic
	disabled rule
	logs     map[ident.RangeID]*fakeEnv
	segments ident.SegmentID // the last ID in use
}

// ruleRange is the leader of one range of a ruleTopic. Its appends stay pending until the script completes them.
type ruleRange struct {
	*Leader
	topic *ruleTopic
	entry *catalog.Range
	env   *fakeEnv
}

func newRuleRange(t *testing.T, typ catalog.TopicType, disabled rule) *ruleRange {
	topic := &ruleTopic{
		t: t, entry: &catalog.Topic{Type: typ, Settings: catalog.DefaultSettings()}, disabled: disabled,
		logs: map[ident.RangeID]*fakeEnv{},
	}
	return topic.addRange(keyspace.Full())
}

func (s *ruleTopic) must(err error) {
	if err != nil {
		s.t.Helper()
		s.t.Fatal(err)
	}
}

func (s *ruleTopic) End(in *catalog.Range, g *catalog.OpenSegment) ident.Offset {
	if i := slices.IndexFunc(in.Segments, func(x catalog.SealedSegment) bool { return x.ID == g.ID }); i >= 0 {
		return in.Segments[i].End
	}
	return s.logs[in.ID].tail.End
}

func (s *ruleTopic) Read(in *catalog.Range, g *catalog.OpenSegment, from, to ident.Offset) iter.Seq2[[][]byte, error] {
	return segments{s.logs[in.ID]}.Read(in, g, from, to)
}

// addRange seals the parents, if any, and starts a range that inherits their state.
func (s *ruleTopic) addRange(keys keyspace.KeyRange, parents ...*ruleRange) *ruleRange {
	cr := &catalog.Range{ID: ident.RangeID(len(s.entry.Ranges) + 1), KeyRange: keys, Epoch: 1, Owner: self}
	var state Parents
	for _, p := range parents {
		p.seal()
		p.entry.Children = append(p.entry.Children, cr.ID)
		cr.Parents, cr.Epoch = append(cr.Parents, p.entry.ID), max(cr.Epoch, p.entry.Epoch+1)
		p.ExportState(&state, p.entry)
	}
	s.entry.Ranges = append(s.entry.Ranges, cr)
	s.logs[cr.ID] = &fakeEnv{topic: s.entry, wallTime: 1000}
	r := s.newLeader(cr)
	r.Inherit(&state, cr)
	r.openSegment()
	return r
}

func (s *ruleTopic) newLeader(cr *catalog.Range) *ruleRange {
	env := s.logs[cr.ID]
	r := New(Config{
		Range: cr.ID, KeyRange: cr.KeyRange, Self: self, SingleNode: true, Env: ruleEnv{env, s, cr},
		QueueBudget: NewBudget(1 << 20), SnapshotBytes: 20_000, broken: s.disabled,
	})
	r.Attach(ruleLog{fakeLog{env}, cr, cr.Epoch})
	return &ruleRange{r, s, cr, env}
}

// seal closes the open segment, if there is one, at the end of the log.
func (r *ruleRange) seal() {
	cr, tail := r.entry, r.env.tail
	if cr.Open != nil && tail.End > cr.Open.Base {
		cr.Segments = append(cr.Segments, catalog.SealedSegment{OpenSegment: *cr.Open, Seal: catalog.Seal{End: tail.End}})
	}
	cr.Open, cr.LastTime = nil, tail.LastTime
}

// openSegment rolls the log, recovers the leader's state if it has none, and commits its snapshot.
func (r *ruleRange) openSegment() {
	s := r.topic
	r.seal()
	s.segments++
	r.entry.Open = &catalog.OpenSegment{ID: s.segments, Epoch: r.entry.Epoch, Base: r.env.tail.End}
	r.OnStateChange(quorum.Serving, quorum.NoReason)
	if work, _ := r.Work(); work.Recover != 0 {
		x := r.Recovery(s.entry, s, nil)
		state, err := x.Producers()
		s.must(err)
		keys, err := x.Keys(nil)
		s.must(err)
		r.Recovered(work.Recover, RecoveredState{Producers: state, Keys: keys}, nil)
	}
	if !r.Serves() {
		s.t.Fatal("the leader does not serve its new segment")
	}
	r.commit()
}

// failOver returns a new leader that has recovered from the log. The old leader is not notified.
func (r *ruleRange) failOver() *ruleRange {
	r.entry.Epoch++
	next := r.topic.newLeader(r.entry)
	next.openSegment()
	return next
}

// ruleHalves are the key ranges that result from a split.
var ruleHalves = [2]keyspace.KeyRange{{Last: 1<<63 - 1}, {First: 1 << 63, Last: 1<<64 - 1}}

func (r *ruleRange) split() (lower, upper *ruleRange) {
	return r.topic.addRange(ruleHalves[0], r), r.topic.addRange(ruleHalves[1], r)
}

// keyInHalf returns a key in ruleHalves[half].
func keyInHalf(half int) []byte {
	for i := 0; ; i++ {
		if key := fmt.Append(nil, "key", i); ruleHalves[half].Contains(keyspace.PositionOf(key)) {
			return key
		}
	}
}

// reply is the client's view of one request.
type reply struct {
	// outcome is "pending", "appended", "duplicate" or an error code.
	outcome string
	Result
}

func (p *reply) set(res Result, err error) {
	switch p.Result = res; {
	case err != nil:
		p.outcome = string(status.CodeOf(err))
	case res.Duplicate:
		p.outcome = "duplicate"
	default:
		p.outcome = "appended"
	}
}

func (p *reply) want(outcome string) error {
	if p.outcome != outcome {
		return fmt.Errorf("the request's outcome is %s, want %s", p.outcome, outcome)
	}
	return nil
}

// submit passes a request to the leader. The reply is updated when the request completes.
func (r *ruleRange) submit(a Append) *reply {
	p := &reply{outcome: "pending"}
	a.Done = p.set
	r.topic.must(r.Append(a))
	runCallbacks(r.Completions())
	return p
}

func (r *ruleRange) commit() { runCallbacks(r.env.settle(r.Leader, quorum.Committed)) }

// rejectAll fails all appends as a full disk does. None may have been committed.
func (r *ruleRange) rejectAll() {
	runCallbacks(r.env.settle(r.Leader, quorum.Rejected))
	r.env.tail, r.env.batches = quorum.Tail{}, nil
}

func runCallbacks(list []Completion) {
	for i := range list {
		if res, err, due := list[i].Finish(); due {
			list[i].Done(res, err)
		}
	}
}

// ruleEnv adapts fakeEnv to a topic with several ranges.
type ruleEnv struct {
	*fakeEnv
	script *ruleTopic
	entry  *catalog.Range
}

func (e ruleEnv) Present() *catalog.Range { return e.entry }

// Fault fails the test unless a rule is disabled. In that case the leader may notice the damage too, but the script has
// to observe it.
func (e ruleEnv) Fault(what string, err error) {
	if e.script.disabled == ruleNone {
		e.script.t.Errorf("%s: %v", what, err)
	}
}

// ruleLog adapts fakeLog to any range and epoch.
type ruleLog struct {
	fakeLog
	entry *catalog.Range
	epoch ident.Epoch
}

func (l ruleLog) Epoch() ident.Epoch { return l.epoch }

func (l ruleLog) Committed() (catalog.OpenSegment, quorum.Tail, bool) {
	tail := l.tail
	if len(l.appended) > 0 {
		h, _ := batch.ParseHeader(l.batches[len(l.batches)-len(l.appended)])
		tail.End, tail.Users = h.Base, h.UserBefore
	}
	return *l.entry.Open, tail, true
}

func (l ruleLog) AppendWithPriority(at ident.Timestamp, token uint64, b []byte, _ batch.Priority) error {
	return l.Append(at, token, b)
}

func (l ruleLog) Append(at ident.Timestamp, token uint64, b []byte) error {
	stamp := batch.Stamp{Epoch: l.epoch, Base: l.tail.End, UserBefore: l.tail.Users, Chain: l.tail.Chain, AppendTime: at}
	err := l.fakeLog.Append(at, token, b)
	stamp.Apply(b)
	l.tail.Chain = batch.NextChain(b)
	return err
}
