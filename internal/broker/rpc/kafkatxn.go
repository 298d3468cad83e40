package rpc

import (
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// KafkaTxnMessage converts a transaction to its message.
func KafkaTxnMessage(t kafkatxn.Txn) *peerpb.KafkaTxn {
	return &peerpb.KafkaTxn{
		Tenant: t.Tenant, Identity: t.Identity, Id: t.ID, Producer: t.Producer, Epoch: int32(t.Epoch), Number: t.Number, Timeline: t.Timeline,
	}
}

// KafkaTxnOf is the inverse of KafkaTxnMessage.
func KafkaTxnOf(m *peerpb.KafkaTxn) kafkatxn.Txn {
	return kafkatxn.Txn{
		Name:     kafkatxn.Name{Tenant: m.GetTenant(), Identity: m.GetIdentity(), ID: m.GetId()},
		Producer: m.GetProducer(), Epoch: int16(m.GetEpoch()), Number: m.GetNumber(), Timeline: m.GetTimeline(),
	}
}
