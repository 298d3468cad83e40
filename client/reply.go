package client

import (
	"sync"

	"github.com/quirelog/quire/internal/format/wire"
)

// reply is the handler for a request with a single response.
type reply struct {
	// done is signaled once payload and err are set.
	done    chan struct{}
	payload []byte
	err     error
	// lent is the channel from which the caller can obtain the right to read its own response from the
	// connection. It is set only if no other request is in flight.
	lent <-chan error
	// once is set if the call fails when its connection does.
	once bool

	mu   sync.Mutex
	want wire.Type
	// resp is the caller's response message, or nil once the caller has abandoned the call.
	resp wire.Message
}

// newReply returns a reply, reusing the previous one if it is free. A global pool would not work, because
// testing/synctest ties each channel to one test.
func (cn *conn) newReply(want wire.Type, resp wire.Message) *reply {
	r := cn.spare.Swap(nil)
	if r == nil {
		r = &reply{done: make(chan struct{}, 1)}
	}
	r.want, r.resp = want, resp
	return r
}

func (r *reply) handleFrame(f wire.Frame) (last bool, err error) {
	r.mu.Lock()
	if r.resp != nil {
		err = expect(f, r.want, r.resp)
	}
	r.mu.Unlock()
	if err != nil {
		return false, err
	}
	r.payload = f.Payload
	r.done <- struct{}{}
	return true, nil
}

func (r *reply) fail(err error) {
	r.err = err
	r.done <- struct{}{}
}

func (r *reply) ended() bool { return len(r.done) > 0 }

// takeResult returns the result of r and recycles it. The caller must have received from r.done, and must not
// use r afterwards.
func (cn *conn) takeResult(r *reply) ([]byte, error) {
	payload, err := r.payload, r.err
	r.payload, r.err, r.lent, r.resp = nil, nil, nil, nil
	cn.spare.Store(r)
	return payload, err
}

// abandon prevents a late response from being decoded into the caller's message.
func (r *reply) abandon() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.resp = nil
}
