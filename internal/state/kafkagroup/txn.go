package kafkagroup

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

const (
	// resolveInterval is how often the entry of an open transaction is read, in case its marker never comes (X6).
	resolveInterval = 3 * time.Second
	// producerRetention is how long a producer without an open transaction is remembered while new ones arrive. A forgotten
	// one must retry one request.
	producerRetention = time.Hour
	// producerOverhead is an upper bound of the encoded size of a producer without its names.
	producerOverhead = 64
)

// producer is a transactional producer that has added the group to a transaction.
type producer struct {
	kafkatxn.Part
	// ticket admits the next commit (X8). It is zero if no commit of this epoch can be late, and then admits any.
	ticket Ticket
	// awaited is set from a begin, with which clients announce each commit, until a commit is accepted.
	awaited   bool
	used      ident.Timestamp
	resolveAt time.Duration
}

func producerSize(n kafkatxn.Name) int {
	return producerOverhead + len(n.Tenant) + len(n.Identity) + len(n.ID)
}

func (s *State) producerBytes() (n int) {
	for _, p := range s.producers {
		n += producerSize(p.Txn.Name)
	}
	return n
}

func (s *State) findProducer(match func(*producer) bool) *producer {
	if i := slices.IndexFunc(s.producers, match); i >= 0 {
		return s.producers[i]
	}
	return nil
}

func (s *State) producer(id int64) *producer {
	return s.findProducer(func(p *producer) bool { return p.Txn.Producer == id })
}

func (s *State) openProducer() *producer {
	return s.findProducer(func(p *producer) bool { return p.Open })
}

// BeginGrowth returns the bytes that a begin would add to what the driver must keep loaded, or a lower bound that is not zero.
func (s *State) BeginGrowth(t kafkatxn.Txn) int {
	if s.HasTimers() && s.producer(t.Producer) != nil {
		return 0
	}
	return producerSize(t.Name)
}

// Step applies a begin or a marker, which may be late or a duplicate (X4). Only a begin can fail.
func (s *State) Step(now Time, t kafkatxn.Txn, step kafkatxn.Step) error {
	p := s.producer(t.Producer)
	if p == nil {
		p = s.addProducer(now, t)
	}
	switch {
	case p == nil && step == kafkatxn.Begin:
		return reject(GroupMaxSizeReached, "the open transactions of a group must be at most %d bytes, at %d bytes plus names each: run fewer producers",
			MaxProducerBytes, producerOverhead)
	case p == nil:
		return nil // DueTxns covers a late begin
	}
	before := *p
	ended := p.apply(t, step)
	if ended == kafkatxn.Commit {
		commit := s.pending.commit(t.Producer)
		for i := range commit {
			s.offsets.put(now.Cluster, &commit[i])
		}
		s.standalone.addOfMember(commit)
	}
	if ended != 0 {
		s.pending = slices.DeleteFunc(s.pending, func(o pendingOffset) bool { return o.producer == t.Producer })
	}
	if *p != before {
		p.used, p.resolveAt, s.used = now.Cluster, now.Elapsed+resolveInterval, now.Cluster
		s.revision++
	}
	return nil
}

// apply is Part.Apply. It also replaces the ticket if a commit that has it may still be in flight, since that must not enter a later transaction.
func (p *producer) apply(t kafkatxn.Txn, step kafkatxn.Step) (ended kafkatxn.Step) {
	last := p.Txn
	p.Part, ended = p.Apply(t, step)
	switch later := t.Number > last.Number; {
	case step == kafkatxn.Begin && t.Number == last.Number+1 && (t.Number == 1 || t.Epoch > last.Epoch):
		p.ticket = 0
	case ended == kafkatxn.Abort, ended == kafkatxn.Commit && p.awaited, later && (p.ticket == 0 || step != kafkatxn.Begin):
		p.ticket = p.ticket.next(t.Number)
	}
	if t.Number == p.Txn.Number {
		p.awaited = p.Open
	}
	return ended
}

// addProducer forgets the idle producers that have expired or must make room, and adds one. It returns nil if there is no room.
func (s *State) addProducer(now Time, t kafkatxn.Txn) *producer {
	excess, forgotten := s.producerBytes()+producerSize(t.Name)-MaxProducerBytes, map[*producer]bool{}
	for _, p := range slices.SortedStableFunc(slices.Values(s.producers), func(a, b *producer) int { return cmp.Compare(a.used, b.used) }) {
		if !p.Open && (excess > 0 || now.Cluster.Sub(p.used) >= producerRetention) {
			forgotten[p], excess = true, excess-producerSize(p.Txn.Name)
		}
	}
	if excess > 0 {
		return nil
	}
	p := &producer{Part: kafkatxn.Part{Txn: kafkatxn.Txn{Producer: t.Producer}}}
	s.producers = append(slices.DeleteFunc(s.producers, func(p *producer) bool { return forgotten[p] }), p)
	return p
}

// TxnCommit asks to commit offsets with a producer's open transaction.
type TxnCommit struct {
	// Caller is the consumer that has read the records. Older clients name none.
	Caller
	// Txn has no number, because clients do not know it. Its Timeline is the catalog's current one.
	Txn     kafkatxn.Txn
	Ticket  Ticket
	Offsets []TopicOffsets
}

// CommitInTxn keeps all the offsets or none until the transaction's marker. It returns the ticket for the next commit.
func (s *State) CommitInTxn(now Time, r TxnCommit) (Ticket, error) {
	p := s.producer(r.Txn.Producer)
	switch {
	case p == nil:
		return 0, ErrNotInTxn
	case p.Txn.Name != r.Txn.Name:
		return 0, ErrWrongProducer
	case r.Txn.Epoch < p.Txn.Epoch || r.Txn.Timeline != p.Txn.Timeline:
		return 0, ErrProducerFenced
	case !p.Accepts(r.Txn.Epoch, r.Txn.Timeline):
		return 0, ErrNotInTxn
	}
	if err := s.checkTxnConsumer(now, r.Caller, r.Offsets); err != nil {
		return 0, err
	}
	if p.ticket != 0 && r.Ticket != p.ticket {
		return 0, p.ticket.challenge()
	}
	pending := s.pending.with(r.Txn.Producer, r.Offsets)
	if s.offsets.size()+pending.size() > MaxOffsetBytes {
		return 0, errOffsetsTooLarge
	}
	for _, t := range r.Offsets {
		s.offsets.of(t.ID).used = now.Cluster // an abort must find the committed offsets, and comes long before they expire again
	}
	s.pending, p.ticket, p.awaited = pending, p.ticket.next(p.Txn.Number), false
	s.revision++
	return p.ticket, nil
}

// checkTxnConsumer returns an error if a transaction names a consumer that has been fenced.
func (s *State) checkTxnConsumer(now Time, c Caller, commit []TopicOffsets) error {
	if c.IsStandalone() && (s.phase == Empty || c.Member == "" && c.Instance == "") {
		return nil
	}
	if m := s.members.byID[c.Member]; m != nil {
		c.Identity = m.Identity // the producer may have its own login, and could as well have named no member
	}
	_, err := s.committer(now, c, commit)
	if errors.Is(err, ErrStaleEpoch) {
		return ErrIllegalGeneration // producers know only this code
	}
	return err
}

// Rewinds returns the names of the topics in which a commit would lower an offset.
func (s *State) Rewinds(commit []TopicOffsets) (topics []string) {
	for _, t := range commit {
		if slices.ContainsFunc(t.Offsets, func(o Offset) bool { return s.offsets.rewinds(partitionID{t.ID, o.Partition}, o.Offset) }) {
			topics = append(topics, t.Name)
		}
	}
	return topics
}

// DueTxns returns the open transactions whose entries the driver must read now, and restarts their timers.
func (s *State) DueTxns(now Time) (due []kafkatxn.Txn) {
	for _, p := range s.producers {
		if p.Open && now.Elapsed >= p.resolveAt {
			due, p.resolveAt = append(due, p.Txn), now.Elapsed+resolveInterval
		}
	}
	return due
}

// PendingTxns returns the transactions that have pending offsets.
func (s *State) PendingTxns() (list []kafkatxn.Txn) {
	hasOffsets := map[int64]bool{}
	for _, o := range s.pending {
		hasOffsets[o.producer] = true
	}
	for _, p := range s.producers {
		if hasOffsets[p.Txn.Producer] {
			list = append(list, p.Txn)
		}
	}
	return list
}
