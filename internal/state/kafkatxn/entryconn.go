package kafkatxn

import "slices"

// Caller is the sender of a producer's request.
type Caller struct {
	Instance
	Conn *Conn
}

// Conn is a client's connection, whose requests are served one at a time (X8).
//
// A request does not say which transaction it means. If a client abandons a connection and repeats its EndTxn on another, the original
// may arrive later and end the next transaction halfway. So an entry accepts changes from one connection only. Any other is challenged
// with an error that clients retry. If the retry finds the entry unchanged, the client has sent it after the entry's last transition,
// and the connection takes over. An abandoned connection never retries.
type Conn struct {
	// ID is unique in the cluster.
	ID uint64
	// challenges holds the latest entries for which the connection was challenged. Most clients have one ID per connection.
	challenges []challenge
}

const maxChallenges = 64

type challenge struct {
	producer int64
	revision uint64
}

// Challenge records that a request is answered with ErrOtherConnection because of e. That request must not be evaluated again.
func (c *Conn) Challenge(e Entry) {
	c.challenges = append(c.challenges[max(len(c.challenges)+1-maxChallenges, 0):], challenge{e.Producer, e.Revision})
}

func (c *Conn) admit(e Entry) error {
	if c.ID == e.conn || slices.Contains(c.challenges, challenge{e.Producer, e.Revision}) {
		return nil
	}
	return ErrOtherConnection
}
