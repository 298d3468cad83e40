//go:build oracle

package kafkaoracle

import (
	"errors"
	"io"
	"syscall"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// side is the client of one cluster during a run. It holds the identifiers that each cluster chooses for itself.
type side struct {
	*cluster
	conns []*conn
	// node selects the connection for the current operation.
	node int

	topicIDs    map[string][16]byte
	producerIDs []int64
	// memberIDs has the ID of each member of a group, by the name that the scenario gives it.
	memberIDs map[string]string
}

func newSide(c *cluster) *side {
	s := &side{cluster: c, topicIDs: map[string][16]byte{}, memberIDs: map[string]string{}}
	for _, addr := range c.addrs {
		s.conns = append(s.conns, &conn{addr: addr})
	}
	return s
}

func (s *side) conn() *conn { return s.conns[s.node%len(s.conns)] }

// connectionError is the value of the panic that ends an operation whose connection has failed.
type connectionError struct{ error }

func check(err error) {
	if err != nil {
		panic(connectionError{err})
	}
}

// call sends a request to the current node. If the connection fails, it ends the operation; see observe.
func call[Response kmsg.Response](s *side, req kmsg.Request) Response {
	resp, err := s.conn().roundTrip(req)
	check(err)
	return resp.(Response)
}

// observe runs an operation. A failed connection is a result like any other.
func (s *side) observe(op func(*side) facts) (result facts) {
	defer func() {
		switch e := recover().(type) {
		case nil:
		case connectionError:
			s.conn().close()
			result = facts{errorField: describeConnectionError(e.error)}
		default:
			panic(e)
		}
	}()
	return op(s)
}

func describeConnectionError(err error) string {
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		return "connection closed"
	}
	return err.Error()
}

// onEachNode calls f once with each node as the current one.
func (s *side) onEachNode(f func()) {
	defer func(node int) { s.node = node }(s.node)
	for s.node = range s.conns {
		f()
	}
}

func (s *side) close() {
	for _, c := range s.conns {
		c.close()
	}
}
