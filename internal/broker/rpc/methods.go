package rpc

import (
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
)

const (
	// CallTimeout is the usual time that a caller waits for a response, in addition to any wait that the request specifies.
	CallTimeout = 5 * time.Second
	// serveTimeout limits a handler that runs in its own goroutine.
	serveTimeout = leader.AppendTimeout
)

// Spec describes a method. Both sides read it, so they cannot disagree.
type Spec struct {
	// Number is the message type on the wire. It never changes, and is not used again; 15 belonged to a method of the first release.
	Number peer.Type
	// Name describes the request in error messages.
	Name string
	Lane peer.Lane
	// Timeout limits one call. If it is zero, only the caller's context does.
	Timeout time.Duration
	// Idempotent is set if the request may be repeated after an unknown outcome.
	Idempotent bool
	// Cancelable is set if the handler's context is canceled when the caller stops waiting or disconnects. The request's
	// payload then holds the ID of the call.
	Cancelable bool
	// Joining is set if the caller need not be a member of the cluster.
	Joining bool
}

// One-way messages share their numbers with the methods. Package membership sends and receives all but the last.
const (
	TypeRaft     peer.Type = 1
	TypeReplica  peer.Type = 2
	TypePresence peer.Type = 3
	TypeRenewal  peer.Type = 4
	TypeGrant    peer.Type = 5
	typeCancel   peer.Type = 21
)

// Methods for membership and the catalog.
var (
	// Join registers a node in the catalog and returns the members.
	Join = method[peerpb.JoinRequest, peerpb.JoinResponse](Spec{Number: 6, Name: "joining", Timeout: CallTimeout, Idempotent: true, Joining: true})
	// Propose passes a catalog command to the leader of a vnode.
	Propose = method[peerpb.ProposeRequest, peerpb.Done](Spec{Number: 7, Name: "a catalog command"})
	// Founding asks a node to confirm that it belongs to no cluster.
	Founding = method[peerpb.Done, peerpb.FoundingResponse](Spec{Number: 128, Name: "founding a cluster", Idempotent: true, Joining: true})
	// Invite gives an empty node at a member's address the addresses at which it can join.
	Invite = method[peerpb.JoinResponse, peerpb.Done](Spec{Number: 129, Name: "an invitation", Idempotent: true, Joining: true})
)

// Methods that keep their order on the way to a range's leader.
var (
	// Produce appends the batch in its payload, or fences a producer: ProduceRequest and ProduceResponse.
	Produce = &Ordered{Spec{Number: 8, Name: "an append", Lane: peer.Bulk}}
	// WriteKey writes one key: WriteKeyRequest and WriteKeyResponse.
	WriteKey = &Ordered{Spec{Number: 16, Name: "a key write", Lane: peer.Bulk}}
	// WriteKeys evaluates a batch of key operations: WriteKeysRequest and WriteKeysResponse.
	WriteKeys = &Ordered{Spec{Number: 23, Name: "a batch of key writes", Lane: peer.Bulk}}
	// ReadKeys reads a batch of keys: ReadKeysRequest and ReadKeysResponse, whose payload holds the values.
	ReadKeys = &Ordered{Spec{Number: 24, Name: "a batch of key reads", Idempotent: true}}
	// Deliver applies the effects of transactions in its payload: ProduceRequest and an encoded outbox.Receipt.
	Deliver = &Ordered{Spec{Number: 29, Name: "applying a transaction", Lane: peer.Bulk, Idempotent: true}}
	// PartitionStep logs a begin or a marker: PartitionStepRequest and an empty ProduceResponse. Nodes at the floor do not serve it.
	PartitionStep = &Ordered{Spec{Number: 40, Name: "a step of a Kafka transaction", Lane: peer.Bulk, Idempotent: true}}
)

// Methods of a range's leader.
var (
	// HighWatermark returns the committed end of a range, optionally after waiting for it to advance.
	HighWatermark = method[peerpb.ReachRequest, peerpb.ReachResponse](Spec{Number: 9, Name: "a high watermark", Timeout: CallTimeout, Idempotent: true})
	// PartitionTxns lists the transactional producers of a partition. Nodes at the floor do not serve it.
	PartitionTxns = method[peerpb.PartitionTxnsRequest, peerpb.PartitionTxnsResponse](Spec{
		Number: 41, Name: "the transactions of a partition", Lane: peer.Bulk, Timeout: CallTimeout, Idempotent: true,
	})
	// Reshape splits, merges or rolls ranges. A repeated request would do so again.
	Reshape = method[peerpb.ReshapeRequest, peerpb.Done](Spec{Number: 13, Name: "a split, merge or roll"})
	// TakeOver asks a replica to become the leader. A repeated request could depose its successor.
	TakeOver = method[peerpb.TakeRequest, peerpb.Done](Spec{Number: 14, Name: "a transfer of leadership", Timeout: CallTimeout})
	// ReadKey reads one key, at any consistency level or version.
	ReadKey = method[peerpb.ReadKeyRequest, peerpb.KeyValue](Spec{Number: 17, Name: "a key read", Idempotent: true})
	// ScanKeys returns a page of the keys of a range.
	ScanKeys = method[peerpb.ScanKeysRequest, peerpb.ScanKeysResponse](Spec{Number: 18, Name: "a key scan", Lane: peer.Bulk, Idempotent: true})
	// Compact reports the space that a range uses, and can start a compaction or a roll.
	Compact = method[peerpb.CompactRequest, peerpb.CompactResponse](Spec{Number: 19, Name: "a compaction"})
	// Coordinate passes a request to the coordinator of a group, queue or transaction, and returns the encoded response. It is
	// cancelable, because a record could otherwise be delivered to a client that has stopped waiting.
	Coordinate = method[peerpb.CoordinateRequest, Encoded](Spec{
		Number: 20, Name: "a request to a coordinator", Lane: peer.Bulk, Timeout: serveTimeout + CallTimeout, Cancelable: true,
	})
	// RedisTxn runs a Redis transaction or script. A repeated request would apply it again.
	RedisTxn = method[peerpb.RedisTxnRequest, peerpb.RedisTxnResponse](Spec{
		Number: 34, Name: "a Redis transaction or script", Lane: peer.Bulk, Timeout: serveTimeout + CallTimeout,
	})
)

// Methods of a segment's replica.
var (
	// ReadSegment returns batches in its payload.
	ReadSegment = method[peerpb.ReadRequest, peerpb.Done](Spec{Number: 10, Name: "a segment read", Lane: peer.Bulk, Timeout: CallTimeout, Idempotent: true})
	// SeekSegment returns the offset for a time.
	SeekSegment = method[peerpb.SeekRequest, peerpb.SeekResponse](Spec{Number: 11, Name: "a seek", Timeout: CallTimeout, Idempotent: true})
	// CountRecords returns the number of user records before an offset.
	CountRecords = method[peerpb.CountRequest, peerpb.CountResponse](Spec{Number: 12, Name: "counting records", Timeout: CallTimeout, Idempotent: true})
	// CopyReplacement copies a segment that is about to replace others. Nodes at the floor do not serve it.
	CopyReplacement = method[peerpb.CopyReplacementRequest, peerpb.CopyReplacementResponse](Spec{
		Number: 37, Name: "copying a replacement", Timeout: serveTimeout, Idempotent: true,
	})
)

// Methods of a node.
var (
	// MissingSegments returns in its payload the assigned segments that the node lacks.
	MissingSegments = method[peerpb.Done, peerpb.Done](Spec{
		Number: 22, Name: "listing missing segments", Lane: peer.Bulk, Idempotent: true,
	})
	// RefreshTopic returns once the node's readers see all committed changes to a topic, also after a restart.
	RefreshTopic = method[peerpb.ReachRequest, peerpb.Done](Spec{
		Number: 25, Name: "refreshing a topic", Timeout: CallTimeout, Idempotent: true,
	})
	// Usage returns the node's disk space and traffic counters.
	Usage = method[peerpb.Done, quirev1.NodeUsage](Spec{Number: 26, Name: "the usage of other nodes", Idempotent: true})
	// ListClients returns a page of the node's client connections.
	ListClients = method[quirev1.ListClientsRequest, quirev1.ListClientsResponse](Spec{
		Number: 27, Name: "access to the clients of other nodes", Lane: peer.Bulk, Idempotent: true,
	})
	// CloseClient closes a client connection.
	CloseClient = method[quirev1.CloseClientRequest, peerpb.Done](Spec{Number: 28, Name: "access to the clients of other nodes"})
	// WrittenTopics returns and resets the set of topics that were written on the node.
	WrittenTopics = method[peerpb.Done, peerpb.WrittenTopics](Spec{Number: 30, Name: "listing written topics"})
	// EraseStep advances a step of an erasure.
	EraseStep = method[quirev1.EraseStepRequest, quirev1.EraseStepResponse](Spec{Number: 31, Name: "erasure", Lane: peer.Bulk})
	// ErasureReport asks the control plane's leader about a topic's erasures. Nodes at the floor do not serve it.
	ErasureReport = method[peerpb.ReachRequest, quirev1.ErasureReport](Spec{
		Number: 38, Name: "the progress of an erasure", Timeout: time.Second, Idempotent: true,
	})
	// HoldAppends delays the node's acknowledgements for a consistent cut. An empty request has no effect.
	HoldAppends = method[peerpb.HoldRequest, peerpb.HoldResponse](Spec{Number: 32, Name: "a consistent cut"})
	// ReleaseAppends ends a hold, and returns the commit positions of the node's ranges.
	ReleaseAppends = method[peerpb.HoldRequest, peerpb.ReleaseResponse](Spec{Number: 33, Name: "a consistent cut"})
	// Stopped succeeds if the node is read-only and has no unresolved append. Nodes at the floor do not serve it.
	Stopped = method[peerpb.StoppedRequest, peerpb.Done](Spec{Number: 39, Name: "a read-only cluster", Idempotent: true})
	// RecallSessions returns once the node has saved the groups and queues that it still has in a state store. Their requests wait
	// for it, so its timeout is short. Nodes at the floor do not serve it.
	RecallSessions = method[peerpb.RecallSessionsRequest, peerpb.Done](Spec{
		Number: 35, Name: "recalling groups and queues", Timeout: 3 * time.Second, Idempotent: true,
	})
	// EndClaims ends the waits of a worker's claims on the node. Nodes at the floor do not serve it.
	EndClaims = method[quirev1.EndClaimsRequest, peerpb.Done](Spec{Number: 36, Name: "ending claims", Timeout: time.Second, Idempotent: true})
)
