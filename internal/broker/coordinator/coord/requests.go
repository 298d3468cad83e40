package coord

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// Types of the requests that only brokers send to a coordinator. The native protocol must not use these numbers for a
// group or queue request.
const (
	// TypeQueuePart is the type of peerpb.QueuePartRequest, which addresses one shard of a queue.
	TypeQueuePart wire.Type = 0
	// TypeMoveReader is the type of peerpb.MoveReaderRequest.
	TypeMoveReader wire.Type = 170
	// TypeKafkaGroup is the type of peerpb.KafkaGroupRequest.
	TypeKafkaGroup wire.Type = 1<<16 - 4
	// TypeRelay is the type of peerpb.RelayRequest.
	TypeRelay wire.Type = 1<<16 - 2
)

// Forwarder sends requests to the coordinators of other brokers.
type Forwarder interface {
	Forward(ctx context.Context, to ident.StoreID, part rq.Part, t wire.Type, request wire.Message) (wire.Message, error)
}

// PageLimit returns the number of entries in a page of a listing, given the limit in the request.
func PageLimit(requested uint32) int {
	const byDefault, most = 100, 1000
	if requested == 0 {
		return byDefault
	}
	return int(min(requested, most))
}

// PageTokenError returns the error for a page cursor that no listing has returned.
func PageTokenError(token string) error {
	return status.New(status.InvalidArgument, "invalid page cursor %.100q: use the cursor of the previous page", token)
}
