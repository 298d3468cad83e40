package bench

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/status"
)

// Floor is the hardware baseline: the performance of the machine without a broker, measured in the same run and
// on the same file system.
type Floor struct {
	// SyncP50 and SyncP99 are the latencies of a 4 KiB write plus fdatasync, issued back to back in a file
	// prefilled with zeros. Syncs is the number of latency samples taken.
	SyncP50 float64 `json:"sync_4k_p50_us"`
	SyncP99 float64 `json:"sync_4k_p99_us"`
	Syncs   int     `json:"syncs"`
	// AnsweredP50 and AnsweredP99 are the minimum latencies of a durable write over the network: receive a byte
	// over TCP, write and sync 4 KiB, and send a byte back. This exceeds a sync plus a round trip, because the
	// disk and the CPUs go idle between requests and have to wake up. For a cluster, one file per replica is
	// synced concurrently, since the nodes share the disk.
	AnsweredP50 float64 `json:"answered_sync_p50_us"`
	AnsweredP99 float64 `json:"answered_sync_p99_us"`
	// AnsweredRate is the throughput of a minimal server that only syncs and answers requests, at the run's
	// concurrency. AnsweredWrites is the same for cache or counter writes. Both are 0 for batched runs and for
	// one write at a time.
	AnsweredRate   float64 `json:"answered_per_second,omitempty"`
	AnsweredWrites float64 `json:"answered_writes_per_second,omitempty"`
	// Growing is the bandwidth of appending to a file and syncing after every FlushBytes bytes. FlushBytes is
	// the average amount that the broker wrote per sync in this run.
	FlushBytes int     `json:"flush_bytes"`
	Growing    float64 `json:"growing_bytes_per_second"`
	// Received is the bandwidth of receiving data over TCP and appending it to a file, with a sync after every
	// FlushBytes bytes. Each block is checksummed at both ends while the previous block is synced. This is the
	// minimum work of a broker.
	Received float64 `json:"received_bytes_per_second"`
	// LoopbackP50 and LoopbackP99 are the round-trip times of one byte over loopback TCP.
	LoopbackP50 float64 `json:"loopback_p50_us"`
	LoopbackP99 float64 `json:"loopback_p99_us"`
	// Streaming is the bandwidth of sending a cached file over TCP with checksums at both ends, in 1 MiB blocks
	// and with reused buffers.
	Streaming float64 `json:"streaming_bytes_per_second"`
}

// streamingFloor measures the baseline bandwidth of sending a cached file over TCP, for Floor.Streaming.
func streamingFloor(ctx context.Context, dir string, long time.Duration) (perSecond float64, err error) {
	err = withFile(dir, func(f vfs.File) error {
		block := make([]byte, streamBlock)
		fill(block, 1)
		for at := int64(0); at < streamFile; at += streamBlock {
			if _, err := f.WriteAt(block, at); err != nil {
				return err
			}
		}
		began, blocks := time.Now(), int64(0)
		send := func(conn net.Conn) error {
			b := make([]byte, streamBlock)
			// On a busy machine, connecting can use up a short measurement.
			for ; (blocks == 0 || time.Since(began) < long) && ctx.Err() == nil; blocks++ {
				if _, err := f.ReadAt(b, blocks*streamBlock%streamFile); err != nil {
					return err
				}
				crc32.Checksum(b, castagnoli)
				if _, err := conn.Write(b); err != nil {
					return err
				}
			}
			return nil
		}
		receive := func(conn net.Conn) error {
			b := make([]byte, streamBlock)
			for {
				if _, err := io.ReadFull(conn, b); err != nil {
					return ignoreEOF(err)
				}
				crc32.Checksum(b, castagnoli)
			}
		}
		if err := overLoopback(send, receive); err != nil {
			return err
		}
		perSecond = float64(blocks*streamBlock) / time.Since(began).Seconds()
		return ctx.Err()
	})
	return perSecond, err
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ignoreEOF returns nil for io.EOF, which means that the connection was closed between messages.
func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// Block sizes, file sizes and iteration limits of the baseline measurements.
const (
	syncBlock    = 4096
	syncFile     = 16 << 20
	growingBytes = 1 << 30
	loopbackTrip = 2000
	streamBlock  = 1 << 20
	streamFile   = 256 << 20
)

// syncFloor measures the latency of small syncs in dir. It fills two histograms: "syncs" for local syncs, and
// "answered" for syncs requested over loopback TCP. Each TCP request syncs one file per replica concurrently:
// brokers that share a disk sync at the same time, so a majority takes as long as all of them.
func syncFloor(ctx context.Context, dir string, long time.Duration, copies int, syncs, answered *Latencies) (n int, err error) {
	err = withPrepared(dir, copies, func(files []vfs.File) error {
		var disks []func() error
		for _, f := range files {
			disks = append(disks, smallSync(f))
		}
		for began := time.Now(); time.Since(began) < long && ctx.Err() == nil; n++ {
			start := time.Now()
			if err := disks[0](); err != nil {
				return err
			}
			syncs.Add(0, time.Since(start))
		}
		all := func() error {
			n++
			var others errgroup.Group
			for _, sync := range disks[1:] {
				others.Go(sync)
			}
			return errors.Join(disks[0](), others.Wait())
		}
		began := time.Now()
		more := func() bool { return time.Since(began) < long && ctx.Err() == nil }
		if err := roundTrips(answered, all, more); err != nil {
			return err
		}
		return ctx.Err()
	})
	return n, err
}

// smallSync returns a function that writes the next small block of a zero-filled file and syncs it.
func smallSync(f vfs.File) func() error {
	block, at := make([]byte, syncBlock), int64(0)
	fill(block, 1)
	return func() error {
		at += syncBlock
		if _, err := f.WriteAt(block, at%syncFile); err != nil {
			return err
		}
		return f.SyncData()
	}
}

// fileFloors measures the baseline bandwidth of appending to a file, from memory (Floor.Growing) and from TCP
// (Floor.Received). It syncs after the given number of bytes. The first file is kept until the end, because
// some disks overwrite previously used blocks twice as fast.
func fileFloors(ctx context.Context, dir string, long time.Duration, flush int) (growing, received float64, err error) {
	err = withFile(dir, func(f vfs.File) error {
		if growing, err = growingFloor(ctx, f, long, flush); err != nil {
			return err
		}
		return withFile(dir, func(f vfs.File) error {
			received, err = receivedFloor(ctx, f, long, flush)
			return err
		})
	})
	return growing, received, err
}

func growingFloor(ctx context.Context, f vfs.File, long time.Duration, flush int) (perSecond float64, err error) {
	block := make([]byte, flush)
	fill(block, 1)
	began, at := time.Now(), int64(0)
	for time.Since(began) < long && at < growingBytes && ctx.Err() == nil {
		if _, err := f.WriteAt(block, at); err != nil {
			return 0, err
		}
		if err := f.SyncData(); err != nil {
			return 0, err
		}
		at += int64(flush)
	}
	return float64(at) / time.Since(began).Seconds(), ctx.Err()
}

func receivedFloor(ctx context.Context, f vfs.File, long time.Duration, flush int) (perSecond float64, err error) {
	began, at := time.Now(), int64(0)
	send := func(conn net.Conn) error {
		block := make([]byte, flush)
		fill(block, 1)
		for sent := 0; time.Since(began) < long && sent < growingBytes && ctx.Err() == nil; sent += flush {
			crc32.Checksum(block, castagnoli)
			if _, err := conn.Write(block); err != nil {
				return err
			}
		}
		return nil
	}
	receive := func(conn net.Conn) error {
		free, full := make(chan []byte, 2), make(chan []byte, 2)
		free <- make([]byte, flush)
		free <- make([]byte, flush)
		synced := make(chan error, 1)
		go func() {
			var err error
			for b := range full {
				if err == nil {
					_, err = f.WriteAt(b, at)
				}
				if err == nil {
					err = f.SyncData()
				}
				at += int64(flush)
				free <- b
			}
			synced <- err
		}()
		var err error
		for err == nil {
			b := <-free
			if _, err = io.ReadFull(conn, b); err == nil {
				crc32.Checksum(b, castagnoli)
				full <- b
			}
		}
		close(full)
		return errors.Join(<-synced, ignoreEOF(err))
	}
	if err := overLoopback(send, receive); err != nil {
		return 0, err
	}
	return float64(at) / time.Since(began).Seconds(), ctx.Err()
}

// zeroFile fills f with zeros, up to the file size used for sync measurements, and syncs it.
func zeroFile(f vfs.File) error {
	zeros := make([]byte, 1<<20)
	for at := int64(0); at < syncFile; at += int64(len(zeros)) {
		if _, err := f.WriteAt(zeros, at); err != nil {
			return err
		}
	}
	return f.Sync()
}

// withPrepared creates n temporary zero-filled files, passes them to the callback, and then removes them.
func withPrepared(dir string, n int, use func([]vfs.File) error) error {
	if n == 0 {
		return use(nil)
	}
	return withFile(dir, func(f vfs.File) error {
		if err := zeroFile(f); err != nil {
			return err
		}
		return withPrepared(dir, n-1, func(others []vfs.File) error { return use(append(others, f)) })
	})
}

// withFile creates a temporary file in dir, passes it to the callback, and then removes it. The file is opened
// through vfs, so it uses the same system calls as the store.
func withFile(dir string, use func(vfs.File) error) error {
	var f vfs.File
	made, err := os.CreateTemp(dir, "floor-")
	if err == nil {
		_ = made.Close()
		f, err = vfs.Default.OpenReadWrite(made.Name(), vfs.WriteCategoryUnspecified)
	}
	if err == nil {
		err = use(f)
		if e := f.Close(); err == nil {
			err = e
		}
		if e := os.Remove(made.Name()); err == nil {
			err = e
		}
	}
	if err != nil && !errors.Is(err, context.Canceled) {
		return status.New(status.Internal, "measure the disk baseline: %w", err)
	}
	return err
}

// loopbackFloor measures round trips of one byte.
func loopbackFloor(l *Latencies) error {
	n := 0
	more := func() bool { n++; return n <= loopbackTrip }
	return roundTrips(l, func() error { return nil }, more)
}

// roundTrips measures one-byte round trips to a TCP server that calls the function "work" before each reply. It
// continues as long as the function "more" returns true.
func roundTrips(l *Latencies, work func() error, more func() bool) error {
	ask := func(conn net.Conn) error { return trips(conn, l, more) }
	return overLoopback(ask, func(conn net.Conn) error { return answerBytes(conn, work) })
}

// overLoopback runs two functions, one on each end of a loopback TCP connection. When the first function
// returns, its end is closed, and the second function must then return.
func overLoopback(first, second func(net.Conn) error) error {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return status.New(status.Internal, "measure loopback latency: %w", err)
	}
	defer ln.Close()
	served := make(chan error, 1)
	go func() {
		conn, err := ln.Accept()
		if err == nil {
			err = second(conn)
			_ = conn.Close()
		}
		served <- err
	}()
	conn, err := net.Dial("tcp", ln.Addr().String())
	if err == nil {
		err = first(conn)
		_ = conn.Close()
	} else {
		_ = ln.Close()
	}
	if e := <-served; e != nil {
		err = e
	}
	if err != nil {
		return status.New(status.Internal, "measure loopback latency: %w", err)
	}
	return nil
}

// answerBytes replies to each byte received with one byte, after calling the given function.
func answerBytes(conn net.Conn, work func() error) error {
	b := make([]byte, 1)
	for {
		if _, err := io.ReadFull(conn, b); err != nil {
			return ignoreEOF(err)
		}
		if err := work(); err != nil {
			return err
		}
		if _, err := conn.Write(b); err != nil {
			return err
		}
	}
}

func trips(conn net.Conn, l *Latencies, more func() bool) error {
	b := []byte{1}
	for more() {
		start := time.Now()
		if _, err := conn.Write(b); err != nil {
			return fmt.Errorf("write to the loopback connection: %w", err)
		}
		if _, err := io.ReadFull(conn, b); err != nil {
			return fmt.Errorf("read from the loopback connection: %w", err)
		}
		l.Add(0, time.Since(start))
	}
	return nil
}
