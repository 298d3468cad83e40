package controlplane

import (
	"iter"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/status"
)

// ErrRepeated is returned for a command whose token has already been applied. The state reflects the first
// application.
var ErrRepeated = sentinel.New(status.ConditionFailed, "a catalog command with the same idempotency token was already applied")

// replica is this store's member of one Raft group: its state machine and the callers waiting on it.
type replica struct {
	id      multiraft.GroupID
	self    multiraft.PeerID
	machine Machine
	tokens  tokens
	// meta holds the index, term and membership as of the last applied entry.
	meta multiraft.Meta
	// onDisk is set once some of the Raft group's state is durable, so that the group survives a restart. The
	// named field is set once this store's Raft peer ID has been queued for writing to the current log.
	onDisk, named bool

	leading bool
	leader  ident.StoreID
	term    uint64
	// campaigned is set while this store, as the group's only member, is electing itself leader.
	campaigned bool
	// until is the index that must be applied before OpenDriver returns.
	until uint64
	// storedCommit is the commit index that the log had when it was opened.
	storedCommit uint64

	// status is the last published status. It is valid only if published is set.
	status    groupStatus
	published bool
	// read is the ReadIndex request in flight, which concurrent Barrier calls share, or nil.
	read *readBatch
	// transferred is set once a closing driver has started to transfer leadership.
	transferred bool

	// watches holds the callers that are waiting for a command to be applied locally, regardless of which
	// member proposed it.
	watches watches
	// queue holds the proposals that Raft has not accepted yet.
	queue []*proposal
	// waiting holds the proposals that Raft has accepted but not yet completed, by idempotency token.
	waiting map[multiraft.Token][]*proposal
}

func newReplica(id multiraft.GroupID, self multiraft.PeerID, m Machine) *replica {
	return &replica{
		id: id, self: self, machine: m, tokens: newTokens(), waiting: map[multiraft.Token][]*proposal{},
	}
}

// alone reports whether this store is the group's only member.
func (p *replica) alone() bool {
	m := &p.meta.Membership
	return len(m.Members) == 1 && m.Members[0].ID == p.self && m.Voter(p.self)
}

func (p *replica) payload() iter.Seq[[]byte] { return payload(&p.tokens, p.machine) }

// restore replaces the state with a snapshot.
func (p *replica) restore(m multiraft.Meta, b []byte) error {
	t, err := openPayload(b, p.machine)
	if err != nil {
		return err
	}
	p.tokens, p.meta, p.published = t, m, false
	p.watches.failSnapshotted(&p.tokens)
	return nil
}

// apply applies a committed entry and passes the result to the callers that are waiting for it. If the entry
// splits off a new Raft group, it returns that group, and otherwise 0.
func (p *replica) apply(e multiraft.Entry) (fork multiraft.GroupID, err error) {
	p.meta.Index, p.meta.Term = e.Index, e.Term
	if e.Kind != multiraft.Command {
		return 0, nil
	}
	var answer any
	refused := error(nil)
	if p.tokens.seen[e.Token] {
		refused = ErrRepeated
	} else {
		if answer, err = p.machine.Apply(e.Data); err != nil {
			return 0, err
		}
		if f, ok := answer.(forker); ok {
			fork = f.fork()
		}
		p.tokens.add(e.Token)
		p.watches.end(e.Token, answer, nil)
	}
	for _, w := range p.waiting[e.Token] {
		w.answer, w.err = answer, refused
	}
	return fork, nil
}

// end completes all proposals with the given idempotency token. If err is nil, they return the result of
// applying the command.
func (p *replica) end(t multiraft.Token, err error) {
	for _, w := range p.waiting[t] {
		if err != nil {
			w.answer, w.err = nil, err
		}
		close(w.done)
	}
	delete(p.waiting, t)
}

// endAll fails all proposals. Those that the Raft host has accepted get the first error, and those still queued
// get the second.
func (p *replica) endAll(taken, queued error) {
	for t := range p.waiting {
		p.end(t, taken)
	}
	for _, w := range p.queue {
		w.err = queued
		close(w.done)
	}
	p.queue = nil
}
