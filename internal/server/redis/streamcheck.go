package redis

import (
	"context"

	"github.com/quirelog/quire/internal/server/api"
)

// A command on strings must find out whether its key holds a stream. Strings and streams are in different topics, whose
// leaders may be two other brokers. Where the result allows it, the lookup therefore runs beside the command's own read
// or write, so that the command waits for one round trip instead of two.

// streamCheck is a connection's lookup of keys in the topic that stores streams.
type streamCheck struct {
	read api.ReadBatch
	// ops maps the keys back to their operations: read.Keys[i] belongs to keyPipeline.ops[ops[i]].
	ops []int
	// running is set until the result has been handled.
	running bool
	// readsAhead is the number of reads beside which the lookup will run before it is known to be needed.
	readsAhead int
}

// readsAheadAfterMiss is the value of streamCheck.readsAhead after a read has found no string. A client that finds all
// its keys causes no lookups.
const readsAheadAfterMiss = 16

// checkStreams starts a lookup of the queued operations before the given index whose keys have not been looked up yet,
// and of any later reads that found no string. It reports whether the lookup is still running.
func (p *keyPipeline) checkStreams(end int, resume func(*keyPipeline)) (waiting bool) {
	c, topic := &p.check, p.ops[p.next].Streams
	c.read.Keys, c.ops = c.read.Keys[:0], c.ops[:0]
	for i := p.next; i < len(p.ops); i++ {
		if o := &p.ops[i]; !o.checked && (i < end || o.missing && o.Streams == topic) {
			c.read.Keys, c.ops = append(c.read.Keys, api.KeyLookup{Key: o.Key}), append(c.ops, i)
		}
	}
	c.read.Topic, c.running, p.resume = topic, true, resume
	p.c.round.pending.Add(1)
	return p.inFlight(p.c.redis.FindStreams(&c.read))
}

func (p *keyPipeline) onStreams() { p.check.apply(p.ops, func(*op) bool { return true }) }

// apply stores the result of the lookup in those of its operations for which needed returns true.
func (c *streamCheck) apply(ops []op, needed func(*op) bool) {
	c.running = false
	for n := range c.read.Keys[:c.read.Read] {
		if l, o := &c.read.Keys[n], &ops[c.ops[n]]; needed(o) {
			o.checked, o.suspect, o.err = true, l.Found && !o.call.command.ignoresStreams, l.Err
		}
	}
}

// checkBesideRead looks up the keys of a read that is in flight, if the connection's recent reads have missed.
func (p *keyPipeline) checkBesideRead(end int) {
	if p.check.readsAhead == 0 || p.ops[p.next].checked {
		return
	}
	p.check.readsAhead--
	p.checkStreams(end, func(p *keyPipeline) {
		p.onValues()
		p.check.apply(p.ops, func(o *op) bool { return o.missing })
	})
}

// checkAndWrite looks up the keys of the queued operations up to the given index, which include writes. If that takes a
// round trip and all operations overwrite a key of any type, it also submits them. A string takes precedence over a
// stream, so a stream that the lookup finds can be deleted afterwards.
func (p *keyPipeline) checkAndWrite(end int) (waiting bool) {
	if !p.checkStreams(end, (*keyPipeline).onStreams) {
		return false
	}
	for i := p.next; i < end; i++ {
		if w := &p.writes[i]; w.Change != api.KeyPut || !w.IsBlind() || w.WithNext || !p.ops[i].call.command.anyType || p.ops[i].hidden {
			return true
		}
	}
	return p.startWrites(end, (*keyPipeline).onEarlyWrites)
}

func (p *keyPipeline) onEarlyWrites() {
	p.onStreams()
	for i := range p.write.Outcomes {
		out, o := &p.write.Outcomes[i], &p.ops[p.next+i]
		if o.early = out.Err == nil && (!o.checked || o.suspect || o.err != nil); !o.early {
			p.finish(o, out)
		}
	}
}

// finishEarlyWrite deletes the stream that a write has replaced, if any, and completes the operation.
func (p *keyPipeline) finishEarlyWrite(o *op) (waiting bool) {
	if !o.checked {
		return p.checkStreams(p.next+1, (*keyPipeline).onStreams)
	}
	// If the string is gone although it does not expire, another client has deleted the key, and the stream is a new one.
	replaced := o.hidden || o.stream && p.writes[p.next].Expiry != api.Expiry{}
	p.outcome, o.stream, o.hidden = api.KeyOutcome{}, false, true
	if replaced && o.err == nil {
		return p.dropStream(o)
	}
	p.finishDrop(o, o.err)
	return false
}

// inspect starts a goroutine that finds out whether o's key holds a stream, and whether a string with the same
// key takes precedence. It is used for keys that have a record in the stream topic.
func (p *keyPipeline) inspect(o *op) (waiting bool) {
	s := p.c.s
	p.c.round.pending.Add(1)
	go func() {
		defer p.c.completeStep()
		ctx, cancel := context.WithTimeout(s.running, commandTimeout)
		defer cancel()
		o.suspect = false
		o.stream, o.hidden, o.err = p.c.redis.Inspect(ctx, &o.RedisKey, o.missing)
	}()
	return true
}
