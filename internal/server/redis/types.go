package redis

import (
	"slices"
)

// A key holds either a string or a stream. This file supports commands such as DEL that accept both.

// anyTypeCommand returns a multi-key command that runs apply on strings and stream on streams.
func anyTypeCommand(name string, arity int, does action, apply func(*op, *value), stream func(*streamTxn), join func(*call)) command {
	c := multiKey(name, arity, does, 1, apply, join)
	c.anyType, c.stream = true, stream
	return c
}

func typeCommand() command {
	c := anyTypeCommand("type", 2, reads, exists, hasStream, func(k *call) {
		switch {
		case k.failed():
		case k.ops[0].n > 0:
			k.reply.simple("string")
		case len(k.streamOps) > 0 && k.streamOps[0].n > 0:
			k.reply.simple("stream")
		default:
			k.reply.simple("none")
		}
	})
	c.last = 1
	return c
}

func hasStream(t *streamTxn) {
	if t.Exists {
		t.n = 1
	}
}

// submitStreamOps submits the command's stream handler for each key that may hold a stream. It must be called
// before the string operations are submitted, so that the call cannot complete early.
func (c *conn) submitStreamOps(k *call) {
	n := len(k.ops)
	k.streamOps = slices.Grow(k.streamOps[:0], n)[:n]
	clear(k.streamOps)
	for i := range k.ops {
		if at := &k.ops[i].keyLocation; !c.s.streams.knownAbsent(at) {
			k.pending.Add(1)
			k.streamOps[i] = streamOp{call: k, run: k.command.stream, out: &reply{}, anyType: true}
			c.s.streams.submit(at.streams, at.key, &k.streamOps[i])
		}
	}
}

// knownAbsent reports whether a non-blocking check proves that the key holds no stream.
func (s *streams) knownAbsent(at *keyLocation) bool {
	return at.streams == "" || s.store.KnownAbsent(at.streams, at.key)
}

// mayExist reports whether the key may hold a stream. It is on the path of string writes and does not block.
func (s *streams) mayExist(at *keyLocation) bool {
	return at.streams != "" && s.store.MayExist(at.streams, at.key)
}
