//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
)

// keyBatchWorkload checks the two ways in which a leader evaluates several key operations together: atomic groups and
// ordered batches. Only the Redis protocol offers them.
func keyBatchWorkload(w *world) {
	for i := range 2 {
		w.repeat(w.newRedisClient(fmt.Sprint("transfer", i)).transfer)
	}
	w.repeat(w.newRedisClient("pipeline").pipelineIncrements)
}

// transfer moves an amount between two accounts with a script, and checks that all accounts add up to zero.
func (c redisClient) transfer(ctx context.Context) {
	const script = `redis.call('decrby', KEYS[1], ARGV[1]) return redis.call('incrby', KEYS[2], ARGV[1])`
	accounts := []string{"account0", "account1", "account2"}
	if _, err := c.do(ctx, "EVAL", script, "2", pick(accounts...), pick(accounts...), fmt.Sprint(1+rand.N(1000))); !c.note(err) {
		return
	}
	balances, err := c.do(ctx, append([]string{"MGET"}, accounts...)...)
	if c.failed(err) {
		return
	}
	total := 0
	for _, text := range balances {
		n, err := strconv.Atoi(text)
		c.w.must(err)
		total += n
	}
	if total != 0 {
		c.w.failf("not-atomic", "%s read the balances %v, which add up to %d", c.name, balances, total)
	}
}

// pipelineIncrements sends several increments of a new key at once. They must take effect in order, and once each.
func (c redisClient) pipelineIncrements(ctx context.Context) {
	key, count := fmt.Sprint("pipeline", rand.Uint64()), 2+rand.N(6)
	command := fmt.Sprintf("*2\r\n$4\r\nINCR\r\n$%d\r\n%s\r\n", len(key), key)
	c.note(c.exchange(ctx, func() error {
		_, err := c.conn.Write([]byte(strings.Repeat(command, count)))
		for n := 1; n <= count && err == nil; n++ {
			var reply []string
			if reply, err = c.readReply(); err == nil && strings.Join(reply, "") != strconv.Itoa(n) {
				c.w.failf("pipeline-order", "increment %d of %s returned %v", n, key, reply)
			}
		}
		return err
	}))
}
