package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"time"
)

// appendRedisCommand appends the command for one request.
func appendRedisCommand(b []byte, op operation, keys []int) []byte {
	var buffer [keyBytes]byte
	var digits [20]byte
	key, ttl := appendKey(buffer[:0], keys[0]), strconv.AppendInt(digits[:0], int64(keyTTL/time.Second), 10)
	switch op {
	case opSet:
		return appendArray(b, []byte("SET"), key, valueOf(keys[0]), []byte("EX"), ttl)
	case opSetLarge:
		return appendArray(b, []byte("SET"), key, sizedValueOf(keys[0], largeValueBytes), []byte("EX"), ttl)
	case opResetCounter:
		return appendArray(b, []byte("SET"), key, []byte("0"), []byte("EX"), ttl)
	case opGet:
		return appendArray(b, []byte("GET"), key)
	case opIncr:
		return appendArray(b, []byte("INCR"), key)
	case opScript, opHotScript:
		return appendScript(b, op, keys[0])
	case opXAdd:
		return appendXAdd(b, "stream", valueOf(keys[0]))
	case opMGet:
		b = appendBulk(appendHeader(b, '*', 1+len(keys)), []byte("MGET"))
		for _, k := range keys {
			b = appendBulk(b, appendKey(buffer[:0], k))
		}
		return b
	}
	panic("unknown operation " + op)
}

func appendXAdd(b []byte, stream string, value []byte) []byte {
	return appendArray(b, []byte("XADD"), []byte(stream), []byte("*"), []byte("value"), value)
}

func appendArray(b []byte, elements ...[]byte) []byte {
	b = appendHeader(b, '*', len(elements))
	for _, e := range elements {
		b = appendBulk(b, e)
	}
	return b
}

func appendBulk(b, s []byte) []byte {
	return append(append(appendHeader(b, '$', len(s)), s...), "\r\n"...)
}

func appendHeader(b []byte, kind byte, n int) []byte {
	return append(strconv.AppendInt(append(b, kind), int64(n), 10), "\r\n"...)
}

// readRedisReply reads the reply to one request. An error reply, a miss and a wrong value are errors.
func readRedisReply(in *bufio.Reader, op operation, keys []int) error {
	switch op {
	case opSet, opSetLarge, opResetCounter:
		return expectLine(in, "+OK")
	case opIncr, opScript, opHotScript:
		_, err := readPositive(in, ':')
		return err
	case opXAdd:
		id, err := readBulk(in)
		if err == nil && !bytes.Contains(id, []byte("-")) {
			err = fmt.Errorf("got %q, want an entry ID", id)
		}
		return err
	case opMGet:
		n, err := readPositive(in, '*')
		if err != nil {
			return err
		}
		if n != len(keys) {
			return fmt.Errorf("got %d values for %d keys", n, len(keys))
		}
	}
	for _, key := range keys {
		value, err := readBulk(in)
		if err == nil {
			err = checkValue(key, value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func expectLine(in *bufio.Reader, want string) error {
	line, err := readLine(in)
	if err == nil && string(line) != want {
		err = fmt.Errorf("got the reply %q, want %q", line, want)
	}
	return err
}

// readPositive reads a line that consists of the type byte kind and a positive number.
func readPositive(in *bufio.Reader, kind byte) (int, error) {
	line, err := readLine(in)
	if err != nil {
		return 0, err
	}
	if len(line) > 0 && line[0] == kind {
		if n, err := strconv.Atoi(string(line[1:])); err == nil && n > 0 {
			return n, nil
		}
	}
	if string(line) == "$-1" {
		return 0, errors.New("key not found")
	}
	return 0, fmt.Errorf("unexpected reply %q", line)
}

// readBulk reads a non-empty bulk string. The result is valid until the next read.
func readBulk(in *bufio.Reader) ([]byte, error) {
	n, err := readPositive(in, '$')
	if err != nil {
		return nil, err
	}
	b, err := readBytes(in, n+len("\r\n"))
	if err != nil {
		return nil, err
	}
	return b[:n], nil
}

// withBlockedReaders calls measure while the given number of connections each block in XREAD on a new stream.
// Afterwards it adds an entry to each stream and checks that the reader receives it, which shows that no reader
// was rejected or had returned early.
func withBlockedReaders(ctx context.Context, n node, count int, measure func() error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	prefix := "idle:" + rand.Text()
	readers := make([]textConn, count)
	var adds []byte
	for i := range readers {
		stream := fmt.Sprint(prefix, i)
		adds = appendXAdd(adds, stream, []byte("wake"))
		var err error
		if readers[i], err = blockReader(ctx, n.addrs[protocolRedis], stream); err != nil {
			return fmt.Errorf("%s: reader %d: %w", n.name, i, err)
		}
	}
	if err := measure(); err != nil {
		return err
	}
	defer time.AfterFunc(serverTimeout, cancel).Stop()
	writer, err := dialText(ctx, n.addrs[protocolRedis])
	if err != nil {
		return err
	}
	if _, err := writer.Write(adds); err != nil {
		return err
	}
	for i, r := range readers {
		if err := errors.Join(readRedisReply(writer.in, opXAdd, nil), expectLine(r.in, "*1")); err != nil {
			return fmt.Errorf("%s: reader %d did not receive its entry: %w", n.name, i, err)
		}
	}
	return nil
}

// blockReader opens a connection and sends a blocking XREAD. A PING comes first, so that the server has accepted
// the connection before the measurement starts.
func blockReader(ctx context.Context, addr, stream string) (textConn, error) {
	c, err := dialText(ctx, addr)
	if err != nil {
		return c, err
	}
	defer time.AfterFunc(serverTimeout, func() { _ = c.Close() }).Stop()
	if _, err := c.Write(appendArray(nil, []byte("PING"))); err != nil {
		return c, err
	}
	if err := expectLine(c.in, "+PONG"); err != nil {
		return c, err
	}
	_, err = c.Write(appendArray(nil, bytes.Fields([]byte("XREAD BLOCK 0 STREAMS "+stream+" 0"))...))
	return c, err
}
