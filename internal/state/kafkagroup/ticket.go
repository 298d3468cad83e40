package kafkagroup

// Ticket proves that a request was sent after the last change of its producer or member.
//
// A request can arrive long after its client has given up on it, and Kafka's protocol has nothing by which to recognize that. So each
// response leaves the current ticket with the client's connection, and the node attaches it to that connection's next request. A
// request with another ticket is challenged: it gets the current one, and an error after which clients retry on the same connection.
// An abandoned connection never retries. No clock is involved, and a failover of the coordinator changes nothing.
type Ticket uint64

// next returns a ticket above t. era is a number that only grows, so that tickets do not repeat after the group has forgotten t.
func (t Ticket) next(era uint64) Ticket {
	const bitsPerEra = 24
	return max(t, Ticket(era<<bitsPerEra)) + 1
}

func (t Ticket) challenge() error { return Rejection{Code: CoordinatorLoadInProgress, Ticket: t} }
