package api

import (
	"errors"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

// maxKafkaTickets limits the tickets of a connection. A lost one costs its client a retry.
const maxKafkaTickets = 1024

// KafkaTickets holds a connection's kafkagroup.Ticket for each of its producers and members. The zero value is empty. It is not safe
// for concurrent use.
type KafkaTickets struct {
	held map[kafkaTicketKey]*kafkaTicket
}

// kafkaTicketKey has hashes in place of names, so that its size is fixed.
type kafkaTicketKey struct {
	group, member uint64
	producer      int64
}

type kafkaTicket struct {
	value uint64
	// successes counts the requests that have been accepted.
	successes int
}

// attach adds the ticket of its sender to a request. The caller must pass the outcome to the result's update.
func (ts *KafkaTickets) attach(m *peerpb.KafkaGroupRequest) *kafkaTicket {
	key := kafkaTicketKey{group: xxh3.HashString(m.Group), producer: m.Txn.GetProducer()}
	if m.Txn == nil {
		key.member = xxh3.HashString(m.Member)
	}
	if ts.held[key] == nil {
		if ts.held == nil || len(ts.held) >= maxKafkaTickets {
			ts.held = map[kafkaTicketKey]*kafkaTicket{}
		}
		ts.held[key] = &kafkaTicket{}
	}
	m.Ticket = ts.held[key].value
	return ts.held[key]
}

func (t *kafkaTicket) update(res *KafkaGroupResult, err error) {
	switch r, rejected := errors.AsType[KafkaRejection](err); {
	case err == nil:
		t.value = res.Ticket
		t.successes++
	case !rejected:
		t.value = 0 // the request may yet arrive with it
	case r.Ticket != 0:
		t.value = uint64(r.Ticket)
	}
}
