package kafkatxn

import (
	"bytes"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// entryScript applies transitions to one entry as the driver does, through its stored form.
type entryScript struct {
	t *testing.T
	Entry
	env   Env
	fresh int64
}

var onePartition = []Participant{{Topic: ident.TopicID{1}}}

// newEntryScript returns an initialized entry and its producer.
func newEntryScript(t *testing.T) (*entryScript, Caller) {
	s := &entryScript{t: t, Entry: Entry{Txn: Txn{Name: Name{"acme", "app", "id"}}}, env: Env{Now: 1000, Timeline: 5}}
	return s, s.init(Caller{NoInstance, &Conn{ID: 1}}, nil)
}

func (s *entryScript) store(c Caller, next Entry, got, want error) {
	s.t.Helper()
	if got != want {
		s.t.Fatalf("got error %v, want %v", got, want)
	}
	if got == ErrOtherConnection {
		c.Conn.Challenge(next)
	}
	if (got != nil || next.Revision == s.Revision) && !reflect.DeepEqual(next, s.Entry) {
		s.t.Fatalf("%+v has become %+v without a transition", s.Entry, next)
	}
	var err error
	if s.Entry, err = DecodeEntry(next.Encode()); err != nil {
		s.t.Fatal(err)
	}
}

func (s *entryScript) init(c Caller, want error) Caller {
	s.t.Helper()
	for s.fresh++; ; s.Entry = s.Finish(s.env) {
		next, err := s.Init(Init{c, time.Minute, s.fresh}, s.env)
		if s.store(c, next, err, want); err != nil || !s.Decided() {
			return Caller{s.Instance(), c.Conn}
		}
	}
}

func (s *entryScript) add(c Caller, added []Participant, want error) {
	s.t.Helper()
	next, err := s.Add(c, added, s.env)
	s.store(c, next, err, want)
}

func (s *entryScript) end(c Caller, marker Step, want error) {
	s.t.Helper()
	next, err := s.End(c, marker, s.env)
	s.store(c, next, err, want)
}

// want checks the producer, epoch, number and phase.
func (s *entryScript) want(want string) {
	s.t.Helper()
	if got := fmt.Sprintf("%d/%d #%d %v", s.Producer, s.Epoch, s.Number, s.Phase); got != want {
		s.t.Fatalf("the entry is %s, want %s", got, want)
	}
}

func TestDecisionIsFinal(t *testing.T) {
	s, p := newEntryScript(t)
	s.end(p, Abort, ErrNotOpen)
	s.add(p, onePartition, nil)
	s.end(p, Commit, nil)
	decided := s.Entry
	s.env.Now = s.Deadline()
	s.end(p, Abort, ErrNotOpen)
	s.end(p, Commit, nil)
	s.add(p, []Participant{{Group: "g"}}, nil)
	s.Entry, _ = s.Fence(s.env).Expire(s.env).Init(Init{Caller: Caller{NoInstance, p.Conn}}, s.env)
	if !reflect.DeepEqual(s.Entry, decided) {
		t.Fatalf("%+v has become %+v", decided, s.Entry)
	}
	s.Entry = s.Finish(s.env)
	s.end(p, Commit, nil)
	s.end(p, Abort, ErrNotOpen)
	s.want("1/0 #1 CompleteCommit")
}

func TestNewInstanceFencesOldOne(t *testing.T) {
	s, old := newEntryScript(t)
	s.add(old, onePartition, nil)
	p := s.init(Caller{NoInstance, &Conn{ID: 2}}, nil)
	s.want("1/2 #1 Empty")
	s.add(p, onePartition, nil)
	s.add(old, onePartition, ErrFenced)
	s.end(old, Commit, ErrFenced)
	s.init(old, ErrFenced)
	s.end(Caller{Instance{9, 2}, p.Conn}, Commit, ErrUnknownProducer)
	s.want("1/2 #2 Ongoing")
}

func TestEpochBumpIsRepeatable(t *testing.T) {
	s, first := newEntryScript(t)
	s.init(first, nil)
	second := s.init(first, nil)
	s.want("1/1 #0 Empty")
	s.add(second, onePartition, nil)
	s.init(first, ErrFenced) // a late copy must not abort the transaction
	s.init(second, nil)
	s.init(second, nil)
	s.want("1/2 #1 Empty")
	s.init(first, ErrFenced)
}

func TestExhaustedEpochGetsNewProducerID(t *testing.T) {
	for _, open := range []bool{false, true} {
		s, p := newEntryScript(t)
		if s.Epoch, p.Epoch = lastEpoch, lastEpoch; open {
			s.add(p, onePartition, nil)
			if e := s.Fence(s.env); e.Epoch <= lastEpoch || e.Check(e.Instance(), s.env) != ErrFenced {
				t.Errorf("the epoch %d does not fence every producer", e.Epoch)
			}
		}
		s.init(p, nil)
		s.init(p, nil)
		s.want("2/0 #0 Empty")
	}
}

func TestTimeoutFencesProducer(t *testing.T) {
	s, p := newEntryScript(t)
	s.add(p, onePartition, nil)
	s.env.Now = s.env.Now.Add(time.Minute) - 1
	s.add(p, onePartition, nil)
	s.Entry = s.Expire(s.env)
	s.want("1/0 #1 Ongoing")
	s.env.Now++
	s.Entry = s.Expire(s.env).Finish(s.env)
	s.add(p, onePartition, ErrFenced)
	s.init(p, ErrFenced)
	s.want("1/1 #1 CompleteAbort")
}

func TestAbandonedConnectionCannotEndNextTransaction(t *testing.T) {
	s, first := newEntryScript(t)
	second, third := Caller{first.Instance, &Conn{ID: 2}}, Caller{first.Instance, &Conn{ID: 3}}
	s.add(first, onePartition, nil)
	s.end(second, Commit, ErrOtherConnection)
	s.end(third, Commit, ErrOtherConnection)
	s.end(third, Commit, nil)
	s.Entry = s.Finish(s.env)
	s.add(third, onePartition, nil)
	s.end(first, Commit, ErrOtherConnection)  // the delayed original
	s.end(second, Commit, ErrOtherConnection) // the delayed retry
	s.want("1/0 #2 Ongoing")
}

func TestOtherTimelineFencesProducer(t *testing.T) {
	s, p := newEntryScript(t)
	s.add(p, onePartition, nil)
	restored := Env{Now: s.env.Now, Timeline: 6}
	if got := s.Expire(restored).Phase; got != PrepareAbort {
		t.Errorf("a restored open transaction is %v", got)
	}
	s.end(p, Commit, nil)
	s.env, s.Entry = restored, s.Expire(restored).Finish(restored)
	s.want("1/0 #1 CompleteCommit")
	s.end(p, Commit, ErrRestored)
	s.add(p, onePartition, ErrRestored)
	s.init(p, ErrRestored)
	s.add(s.init(Caller{NoInstance, p.Conn}, nil), onePartition, nil)
	s.want("3/0 #1 Ongoing")
}

func TestParticipantsAreLimited(t *testing.T) {
	s, p := newEntryScript(t)
	var all []Participant
	for i := range MaxGroups {
		all = append(all, Participant{Group: strings.Repeat("g", i+1)})
	}
	for i := range int32(MaxPartitions) {
		all = append(all, Participant{Partition: i})
	}
	s.add(p, all, nil)
	s.add(p, all[:100], nil)
	s.add(p, onePartition, ErrTooLarge)
	s.add(p, []Participant{{Group: "more"}}, ErrTooLarge)
}

var goldenEntry = Entry{
	Txn:   Txn{Name{"acme", "app", "orders-7"}, 1 << 52, 300, 9, 1 << 63},
	Phase: PrepareCommit, Revision: 31, Timeout: time.Minute, Started: 1_790_000_000_000_000, Updated: 1_790_000_000_500_000,
	Participants: []Participant{{Topic: ident.TopicID{1}}, {Topic: ident.TopicID{1}, Partition: 200}, {Topic: ident.TopicID{2}}, {Group: "billing"}},
	conn:         77, previous: Instance{1 << 52, 299},
}

func TestEntryFormatIsStable(t *testing.T) {
	b, err := os.ReadFile("testdata/entry-v1.bin")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := DecodeEntry(b); err != nil || !reflect.DeepEqual(got, goldenEntry) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func FuzzDecodeEntry(f *testing.F) {
	f.Add(goldenEntry.Encode())
	f.Add(goldenEntry.Encode()[:90])
	f.Fuzz(func(t *testing.T, b []byte) {
		if e, err := DecodeEntry(b); err == nil && (!bytes.Equal(e.Encode(), b) || e.Phase.String() == "") {
			t.Errorf("%x was decoded as %+v", b, e)
		}
	})
}
