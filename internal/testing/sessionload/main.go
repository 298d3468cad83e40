// Command sessionload writes millions of distinct keys to a broker through its Redis port, as a session store does, and
// prints the broker's memory and disk use after each tenth. It exits with status 1 if a write is rejected, or if the
// resident memory exceeds the budget by more than a quarter.
//
//	go run ./internal/testing/sessionload -quire ./quire
//	go run ./internal/testing/sessionload -quire ./quire -ttl 0 -evict
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/devcluster"
)

const (
	mib         = 1 << 20
	connections = 4
	pipeline    = 500
	valueBytes  = 200
)

var (
	program  = flag.String("quire", "quire", "the broker's program")
	sessions = flag.Int64("sessions", 10_000_000, "the number of keys")
	ttl      = flag.Duration("ttl", 2*time.Second, "the keys' time to live; 0 for none")
	evict    = flag.Bool("evict", false, "set when-full=evict")
	budget   = flag.Int64("memory", 256, "the broker's memory budget in MiB")
)

func main() {
	flag.Parse()
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, "sessionload:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	home, err := os.MkdirTemp("", "quire-sessions-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(home)
	data := filepath.Join(home, "data")
	broker, err := devcluster.Launch(ctx, devcluster.Command{Log: data + ".log", Line: []string{
		*program, "serve", "--data", data, "--http", "127.0.0.1:0", "--redis", "127.0.0.1:0", "--memory", fmt.Sprint(*budget, "MiB"),
	}}, time.Minute)
	if err != nil {
		return err
	}
	defer broker.Kill()
	if *evict {
		if err := enableEviction(ctx, broker.Addr); err != nil {
			return err
		}
	}
	var next, written atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	for i := range uint64(connections) {
		group.Go(func() error { return write(ctx, broker.Redis, rand.NewPCG(i, 0), &next, &written) })
	}
	group.Go(func() error { return watch(ctx, broker.PID(), data, &written) })
	return group.Wait()
}

func enableEviction(ctx context.Context, addr string) error {
	c, err := client.Dial(ctx, addr)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Admin().AlterTopic(ctx, "redis", client.TopicSettings{}.WhenFull(client.FullEvict))
	return err
}

// write sends pipelines of SET commands with random keys until all sessions are taken.
func write(ctx context.Context, addr string, random rand.Source, next, written *atomic.Int64) error {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	arguments, rest := 3, fmt.Sprintf("$%d\r\n%s\r\n", valueBytes, strings.Repeat("v", valueBytes))
	if *ttl > 0 {
		ms := fmt.Sprint(ttl.Milliseconds())
		arguments, rest = 5, fmt.Sprintf("%s$2\r\nPX\r\n$%d\r\n%s\r\n", rest, len(ms), ms)
	}
	replies := bufio.NewReader(conn)
	var commands []byte
	for ctx.Err() == nil && next.Add(pipeline)-pipeline < *sessions {
		commands = commands[:0]
		for range pipeline {
			commands = fmt.Appendf(commands, "*%d\r\n$3\r\nSET\r\n$40\r\nsession:%016x%016x\r\n%s", arguments, random.Uint64(), random.Uint64(), rest)
		}
		if _, err := conn.Write(commands); err != nil {
			return err
		}
		for range pipeline {
			if reply, err := replies.ReadSlice('\n'); err != nil || reply[0] != '+' {
				return errors.Join(fmt.Errorf("after %d sessions: %s", written.Load(), reply), err)
			}
		}
		written.Add(pipeline)
	}
	return nil
}

// watch prints a line for each tenth of the sessions, with the highest figures since the previous line.
func watch(ctx context.Context, pid int, data string, written *atomic.Int64) error {
	began, ticks := time.Now(), time.Tick(100*time.Millisecond)
	var peak int64
	for tenth := int64(1); tenth <= 10; tenth++ {
		var resident, disk int64
		for more := true; more; more = written.Load() < *sessions*tenth/10 {
			select {
			case <-ctx.Done():
				return nil
			case <-ticks:
			}
			n, err := residentBytes(pid)
			if err != nil {
				return err
			}
			resident, disk = max(resident, n), max(disk, directoryBytes(data))
		}
		peak = max(peak, resident)
		n := written.Load()
		fmt.Printf("sessions=%d per_second=%.0f resident_mib=%d disk_mib=%d\n", n, float64(n)/time.Since(began).Seconds(), resident/mib, disk/mib)
	}
	if peak > *budget*mib/4*5 {
		return fmt.Errorf("the broker used %d MiB with a budget of %d MiB", peak/mib, *budget)
	}
	return nil
}

func residentBytes(pid int) (int64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	var size, pages int64
	if err == nil {
		_, err = fmt.Sscan(string(text), &size, &pages)
	}
	return pages * int64(os.Getpagesize()), err
}

// directoryBytes returns the size of all files below dir. It skips files that are deleted meanwhile.
func directoryBytes(dir string) (sum int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}
		if info, err := entry.Info(); err == nil {
			sum += info.Size()
		}
		return nil
	})
	return sum
}
