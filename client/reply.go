package client

import (
	"sync"

	"github.com/quirelog/quire/internal/wire"
)

// reply is the handler of a call.
type reply struct {
	// done gets a token when payload and err are there.
	done    chan struct{}
	payload []byte
	err     error
	// lent is that of the connection, for a call that has found no other.
	lent <-chan error

	mu   sync.Mutex
	want wire.Type
	// resp is the caller's memory, nil once that has given up.
	resp wire.Message
}

// newReply has the memory of the last call, if that is free. No pool of the process will do: under testing/synctest a channel
// belongs to one test.
func (cn *conn) newReply(want wire.Type, resp wire.Message) *reply {
	r := cn.spare.Swap(nil)
	if r == nil {
		r = &reply{done: make(chan struct{}, 1)}
	}
	r.want, r.resp = want, resp
	return r
}

func (r *reply) answer(f wire.Frame) (last bool, err error) {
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

// take gives the outcome of r to the caller, who has had its token. r is somebody else's then.
func (cn *conn) take(r *reply) ([]byte, error) {
	payload, err := r.payload, r.err
	r.payload, r.err, r.lent, r.resp = nil, nil, nil, nil
	cn.spare.Store(r)
	return payload, err
}

// giveUp keeps a late answer from what the caller goes on to read.
func (r *reply) giveUp() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.resp = nil
}
