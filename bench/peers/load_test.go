package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

func bulkOf(key int) string { return string(appendBulk(nil, valueOf(key))) }

// checkVerification checks that verify accepts and consumes all of input, or fails with an error that contains wantErr.
func checkVerification(t *testing.T, input, wantErr string, verify func(*bufio.Reader) error) {
	t.Helper()
	in := bufio.NewReader(strings.NewReader(input))
	err := verify(in)
	if wantErr == "" && (err != nil || in.Buffered() > 0) {
		t.Errorf("%.40q: got %v with %d unread bytes, want success", input, err, in.Buffered())
	}
	if wantErr != "" && (err == nil || !strings.Contains(err.Error(), wantErr)) {
		t.Errorf("%.40q: got %v, want an error with %q", input, err, wantErr)
	}
}

func TestRedisRepliesAreVerified(t *testing.T) {
	for _, c := range []struct {
		op             operation
		reply, wantErr string
	}{
		{opSet, "+OK\r\n", ""},
		{opSet, "-TRYAGAIN no leader\r\n", "TRYAGAIN"},
		{opGet, bulkOf(1), ""},
		{opGet, bulkOf(2), "wrong value"},
		{opGet, "$-1\r\n", "not found"},
		{opGet, bulkOf(1)[:100], "EOF"},
		{opIncr, ":7\r\n", ""},
		{opIncr, ":0\r\n", "unexpected"},
		{opIncr, "-ERR not an integer\r\n", "not an integer"},
		{opXAdd, "$3\r\n1-0\r\n", ""},
		{opXAdd, "$2\r\nOK\r\n", "entry ID"},
		{opMGet, "*2\r\n" + bulkOf(1) + bulkOf(2), ""},
		{opMGet, "*2\r\n" + bulkOf(1) + "$-1\r\n", "not found"},
		{opMGet, "*1\r\n" + bulkOf(1), "1 values for 2 keys"},
	} {
		keys := []int{1}
		if c.op == opMGet {
			keys = []int{1, 2}
		}
		checkVerification(t, c.reply, c.wantErr, func(in *bufio.Reader) error { return readRedisReply(in, c.op, keys) })
	}
}

func TestHTTPResponsesAreVerified(t *testing.T) {
	response := func(status, body string) string {
		return fmt.Sprintf("HTTP/1.1 %s\r\nEtag: \"1\"\r\nContent-Length: %d\r\n\r\n%s", status, len(body), body)
	}
	for _, c := range []struct {
		op                operation
		response, wantErr string
	}{
		{opGet, response("200 OK", string(valueOf(1))), ""},
		{opGet, response("200 OK", string(valueOf(2))), "wrong value"},
		{opGet, response("404 Not Found", "no such key"), "no such key"},
		{opGet, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n", "Content-Length"},
		{opSet, response("201 Created", "{}"), ""},
		{opSet, response("307 Temporary Redirect", ""), "307"},
		{opIncr, response("200 OK", "3\n"), ""},
		{opIncr, response("200 OK", "{}"), "expected a positive number"},
	} {
		checkVerification(t, c.response, c.wantErr, func(in *bufio.Reader) error { return readHTTPResponse(in, c.op, []int{1}) })
	}
}

func TestSetSendsValueWithTTL(t *testing.T) {
	want := "*5\r\n$3\r\nSET\r\n$16\r\nkey:000000000042\r\n$256\r\n" + string(valueOf(42)) + "\r\n$2\r\nEX\r\n$4\r\n3600\r\n"
	if got := appendRedisCommand(nil, opSet, []int{42}); string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
	req, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(appendHTTPRequest(nil, opSet, []int{42}))))
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(req.Body)
	if err != nil || req.RequestURI != "/v1/topics/redis/keys/key:000000000042?ttl=3600s" || !bytes.Equal(body, valueOf(42)) {
		t.Errorf("got %s with %d bytes, error %v", req.RequestURI, len(body), err)
	}
}

func TestFirstErrorStopsAllSenders(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	miss := errors.New("miss")
	senders := []sender{
		func([]int) error { <-ctx.Done(); return io.ErrClosedPipe },
		func([]int) error { return miss },
	}
	if sent, err := drive(ctx, cancel, senders, 1, func(b []int) []int { return b }); sent != 0 || !errors.Is(err, miss) {
		t.Errorf("got %d keys and %v, want 0 and %v", sent, err, miss)
	}
}

func TestPinnedDialerRejectsOtherAddresses(t *testing.T) {
	if _, err := pinnedDialer("a")(t.Context(), "tcp", "b"); err == nil || !strings.Contains(err.Error(), "pinned to a") {
		t.Errorf("got %v, want an error that names the pinned address", err)
	}
}
