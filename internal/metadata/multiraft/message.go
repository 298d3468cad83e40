package multiraft

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/quirelog/quire/internal/base/ident"
)

// Message is a batch of Raft traffic from one store to another, across all groups. It may be lost, duplicated,
// delayed or reordered. The transport must authenticate From.
type Message struct {
	From, To   ident.StoreID
	Heartbeats []Heartbeat
	Raft       []GroupMessage
	Chunks     []Chunk
	Acks       []ChunkAck
}

// Heartbeat is a compact form of a Raft heartbeat or its response. Its size matters because a host sends one
// per group and peer every HeartbeatTicks.
type Heartbeat struct {
	Group        GroupID
	From, To     PeerID
	Term, Commit uint64
	Response     bool
	Context      []byte
}

// GroupMessage is a Raft message other than a heartbeat, with its group.
type GroupMessage struct {
	Group   GroupID
	Message raftpb.Message
}

// Chunk is a piece of a snapshot for a member that cannot catch up from the log.
type Chunk struct {
	Group    GroupID
	From, To PeerID
	// Term is the sending leader's term.
	Term uint64
	Meta Meta
	// Total is the size of the whole snapshot, Sum is its xxh3 hash, and Offset is the position of Data in it.
	Total, Offset int
	Sum           uint64
	Data          []byte
}

// ChunkAck acknowledges the first Next bytes of a snapshot. Done is set when the receiver needs no more chunks.
type ChunkAck struct {
	Group       GroupID
	From, To    PeerID
	Term, Index uint64
	Next        int
	Done        bool
}

// outbox batches outgoing traffic by destination store.
type outbox struct {
	self  ident.StoreID
	limit int
	open  map[ident.StoreID]*storeOutbox
}

type storeOutbox struct {
	done  []Message
	last  Message
	bytes int
}

// Size estimates for heartbeats and chunk headers. The message size limit is approximate.
const (
	heartbeatBytes = 64
	chunkHeadBytes = 256
)

func (o *outbox) to(s ident.StoreID, bytes int) *Message {
	p := o.open[s]
	if p == nil {
		p = &storeOutbox{last: Message{From: o.self, To: s}}
		o.open[s] = p
	}
	if p.bytes > 0 && p.bytes+bytes > o.limit {
		p.done = append(p.done, p.last)
		p.last, p.bytes = Message{From: o.self, To: s}, 0
	}
	p.bytes += bytes
	return &p.last
}

func (o *outbox) raft(s ident.StoreID, g GroupID, m raftpb.Message) {
	if m.Type == raftpb.MsgHeartbeat || m.Type == raftpb.MsgHeartbeatResp {
		e := o.to(s, heartbeatBytes+len(m.Context))
		e.Heartbeats = append(e.Heartbeats, Heartbeat{
			Group: g, From: PeerID(m.From), To: PeerID(m.To), Term: m.Term, Commit: m.Commit,
			Response: m.Type == raftpb.MsgHeartbeatResp, Context: m.Context,
		})
		return
	}
	e := o.to(s, 8+m.Size())
	e.Raft = append(e.Raft, GroupMessage{Group: g, Message: m})
}

func (h Heartbeat) message() raftpb.Message {
	m := raftpb.Message{
		Type: raftpb.MsgHeartbeat, From: uint64(h.From), To: uint64(h.To),
		Term: h.Term, Commit: h.Commit, Context: h.Context,
	}
	if h.Response {
		m.Type = raftpb.MsgHeartbeatResp
	}
	return m
}

// take removes and returns all messages, ordered by store ID.
func (o *outbox) take() (all []Message) {
	stores := make([]ident.StoreID, 0, len(o.open))
	for s := range o.open {
		stores = append(stores, s)
	}
	slices.SortFunc(stores, func(a, b ident.StoreID) int { return slices.Compare(a[:], b[:]) })
	for _, s := range stores {
		all = append(append(all, o.open[s].done...), o.open[s].last)
	}
	clear(o.open)
	return all
}
