package node

import (
	"github.com/quirelog/quire/internal/format/wire"
)

// TypeRelay is the type of the requests that brokers send to each other about the transactions of a state store
// (peerpb.RelayRequest). No client request has this type.
const TypeRelay wire.Type = 1<<16 - 2
