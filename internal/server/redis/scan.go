package redis

import (
	"bytes"
	"context"
	"strconv"
	"strings"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// SCAN lists keys in sorted order, strings first and then streams. A Redis cursor must be a number, and some clients
// keep it in a float64. So the cursor is 52 bits of the hash of the last key listed, plus a lowest bit that is set
// for streams.

// cursors is a cache that maps SCAN cursors back to keys. It has two maps, and evicts by dropping the older one
// when the newer one is full. A cursor that was evicted, or issued by another broker, is resolved by scanning
// for the key with that hash.
type cursors struct {
	mu         sync.Mutex
	young, old map[scanCursor][]byte
	youngBytes int
}

// scanCursor is a SCAN cursor qualified by its tenant.
type scanCursor struct {
	tenant string
	number uint64
}

// maxGenerationBytes limits each of the two maps in the cache of SCAN cursors. An entry counts as the length of
// its key plus cursorOverhead.
const (
	maxGenerationBytes = 1 << 20
	cursorOverhead     = 64
)

func cursorOf(key []byte, streams bool) uint64 {
	n := max(xxh3.Hash(key)>>12, 1) << 1
	if streams {
		n |= 1
	}
	return n
}

func (c *cursors) put(cursor scanCursor, key []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.youngBytes >= maxGenerationBytes || c.young == nil {
		c.old, c.young, c.youngBytes = c.young, map[scanCursor][]byte{}, 0
	}
	c.young[cursor] = key
	c.youngBytes += len(key) + cursorOverhead
}

func (c *cursors) get(cursor scanCursor) ([]byte, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if key, ok := c.young[cursor]; ok {
		return key, true
	}
	key, ok := c.old[cursor]
	return key, ok
}

// resolvePageKeys is the number of keys read at a time when searching for the key that an uncached SCAN cursor
// stands for.
const resolvePageKeys = 256

// keyScanner runs a client's SCAN commands.
type keyScanner struct {
	redis   *api.Redis
	db      *database
	cursors *cursors
}

// resolveCursor returns the key that a cursor stands for. If it finds none, it returns nil and the scan
// restarts, so every key is still returned at least once.
//
// A client that alternates between brokers is only a few pages past the last cursor that this broker issued, so the
// search starts there and wraps around.
func (s *keyScanner) resolveCursor(ctx context.Context, topic string, prefix []byte, cursor uint64) (key []byte, err error) {
	if key, ok := s.cursors.get(scanCursor{s.db.tenant, cursor}); ok {
		return key, nil
	}
	search := func(after, until []byte) error {
		return s.redis.Walk(ctx, api.KeyScan{Topic: topic, Prefix: prefix, After: after, Limit: resolvePageKeys}, func(page []api.KeyValue, next []byte) bool {
			for i := range page {
				if cursorOf(page[i].Key, topic == s.redis.Topics.Streams) == cursor {
					key = page[i].Key
				}
			}
			return key == nil && (until == nil || bytes.Compare(next, until) < 0)
		})
	}
	var last []byte
	if p := s.db.lastScanned[cursor&1].Load(); p != nil {
		last = *p
	}
	if err = search(last, nil); err == nil && key == nil && last != nil {
		err = search(nil, last)
	}
	return key, err
}

// issueCursor returns the cursor that continues a scan of topic after key.
func (s *keyScanner) issueCursor(topic string, key []byte) uint64 {
	cursor := cursorOf(key, topic == s.redis.Topics.Streams)
	s.cursors.put(scanCursor{s.db.tenant, cursor}, key)
	s.db.lastScanned[cursor&1].Store(&key)
	return cursor
}

// topicsOf returns the topics that hold keys of the given Redis type, or of all types if typ is empty.
func (c *conn) topicsOf(typ string) []string {
	switch typ {
	case "":
		return []string{c.redis.Topics.Strings, c.redis.Topics.Streams}
	case "string":
		return []string{c.redis.Topics.Strings}
	case "stream":
		return []string{c.redis.Topics.Streams}
	}
	return nil
}

// longRunning wraps f, the handler of a slow command that covers all keys of a type; see topicsOf. The wrapper
// checks permissions and quotas, and sends the replies to earlier commands. f runs to its end even if the
// client disconnects or the server begins to stop, so that FLUSHDB is not left half done.
func longRunning(typ string, f func(context.Context, *call) error) func(*call) {
	return func(k *call) {
		c := k.conn
		if !k.admit(c.topicsOf(typ)...) {
			return
		}
		c.finishBefore(k)
		if err := f(c.s.running, k); err != nil {
			k.reply.buf = k.reply.buf[:0]
			k.reply.brokerError(err)
		}
	}
}

func keyspaceCommands() []command {
	return []command{
		{name: "scan", arity: -2, access: reads, run: scan},
		{name: "keys", arity: 2, access: reads, run: longRunning("", keysCommand)},
		{name: "dbsize", arity: 1, access: reads, run: longRunning("", dbSize)},
		{name: "randomkey", arity: 1, access: reads, run: longRunning("", randomKey)},
		{name: "flushdb", arity: -1, access: writes, kind: api.RedisDelete, run: flushCommand},
		{name: "flushall", arity: -1, access: writes, kind: api.RedisDelete, run: flushCommand},
	}
}

func scan(k *call) {
	cursor, err := strconv.ParseUint(string(k.args[1]), 10, 64)
	if err != nil {
		k.reply.fail("ERR invalid cursor")
		return
	}
	pattern, typ, count := []byte("*"), "", int64(10)
	for i := 2; i < len(k.args); i += 2 {
		option, ok := strings.ToLower(string(k.args[i])), true
		if i+1 == len(k.args) {
			option = ""
		}
		switch option {
		case "match":
			pattern = k.args[i+1]
		case "count":
			if count, ok = integer(k.args[i+1]); !ok {
				k.reply.fail(errInteger)
				return
			}
			if count < 1 {
				k.reply.fail(errSyntax)
				return
			}
		case "type":
			typ = strings.ToLower(string(k.args[i+1]))
		default:
			k.reply.fail(errSyntax)
			return
		}
	}
	longRunning(typ, func(ctx context.Context, k *call) error {
		c := k.conn
		s := keyScanner{redis: c.redis, db: c.db, cursors: &c.s.cursors}
		return s.scan(ctx, cursor, pattern, c.topicsOf(typ), int(min(count, 10_000)), &k.reply)
	})(k)
}

// scan writes the reply to SCAN: the next cursor and one page of keys.
func (s *keyScanner) scan(ctx context.Context, cursor uint64, pattern []byte, topics []string, count int, out *reply) (err error) {
	var after []byte
	if cursor&1 == 1 && len(topics) == 2 {
		topics = topics[1:]
	}
	if cursor != 0 && len(topics) > 0 {
		if after, err = s.resolveCursor(ctx, topics[0], literalPrefix(pattern), cursor); err != nil {
			return err
		}
	}
	var found [][]byte
	next := uint64(0)
	for _, topic := range topics {
		q := api.KeyScan{Topic: topic, Prefix: literalPrefix(pattern), After: after, Limit: max(count, 1)}
		err := s.redis.Walk(ctx, q, func(page []api.KeyValue, more []byte) bool {
			for i := range page {
				if matches(pattern, page[i].Key) {
					found = append(found, page[i].Key)
				}
			}
			// Build the cursor from the last key of the page. Other brokers resolve a cursor by searching for
			// its key, so that key must exist.
			if count -= len(page); more != nil && len(page) > 0 {
				next = s.issueCursor(topic, page[len(page)-1].Key)
			}
			return next == 0
		})
		if err != nil {
			return err
		}
		if after = nil; next != 0 {
			break
		}
	}
	out.array(2)
	out.text(strconv.FormatUint(next, 10))
	out.array(len(found))
	for _, key := range found {
		out.bulk(key)
	}
	return nil
}

// maxKeysBytes limits the size of the reply to KEYS.
const maxKeysBytes = 64 << 20

func keysCommand(ctx context.Context, k *call) error {
	pattern, n, list := k.args[1], 0, reply{}
	for _, topic := range k.conn.topicsOf("") {
		err := k.conn.redis.Walk(ctx, api.KeyScan{Topic: topic, Prefix: literalPrefix(pattern)}, func(page []api.KeyValue, _ []byte) bool {
			for i := range page {
				if matches(pattern, page[i].Key) {
					list.bulk(page[i].Key)
					n++
				}
			}
			return len(list.buf) <= maxKeysBytes
		})
		if err != nil {
			return err
		}
		if len(list.buf) > maxKeysBytes {
			return status.New(status.InvalidArgument, "more than %d MiB of keys match: list them with SCAN", maxKeysBytes>>20)
		}
	}
	k.reply.array(n)
	k.reply.buf = append(k.reply.buf, list.buf...)
	return nil
}

func dbSize(ctx context.Context, k *call) error {
	n, err := k.conn.redis.CountKeys(ctx)
	k.reply.int(n.Keys)
	return err
}

// randomKey implements RANDOMKEY. It picks among the first 1000 keys of each type, using the clock as the
// source of randomness.
func randomKey(ctx context.Context, k *call) error {
	var found []api.KeyValue
	for _, topic := range k.conn.topicsOf("") {
		err := k.conn.redis.Walk(ctx, api.KeyScan{Topic: topic, Limit: 1000}, func(page []api.KeyValue, _ []byte) bool {
			found = append(found, page...)
			return len(page) == 0
		})
		if err != nil {
			return err
		}
	}
	if len(found) == 0 {
		k.reply.null()
		return nil
	}
	k.reply.bulk(found[uint64(k.conn.s.store.Now())%uint64(len(found))].Key)
	return nil
}

// flushCommand runs FLUSHDB and FLUSHALL. Their only argument is SYNC or ASYNC; both are synchronous here.
func flushCommand(k *call) {
	options := k.args[1:]
	if len(options) > 1 || len(options) == 1 && !bytes.EqualFold(options[0], []byte("sync")) && !bytes.EqualFold(options[0], []byte("async")) {
		k.reply.fail(errSyntax)
		return
	}
	longRunning("", flush)(k)
}

// flush deletes all keys individually. It is not atomic: keys written concurrently may survive.
func flush(ctx context.Context, k *call) error {
	var all outcome
	err := k.conn.redis.Flush(ctx, func(err error) { all.add(true, err) })
	all.add(false, err)
	k.reply.ok()
	return all.error()
}
