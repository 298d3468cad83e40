package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"time"
)

// appendHTTPRequest appends the HTTP/1.1 request for one key.
func appendHTTPRequest(b []byte, op operation, keys []int) []byte {
	var body []byte
	switch op {
	case opGet:
		b = appendKey(append(b, "GET /v1/topics/"+cacheTopic+"/keys/"...), keys[0])
		return append(b, " HTTP/1.1\r\nHost: localhost\r\n\r\n"...)
	case opSet:
		b = append(appendKey(append(b, "PUT /v1/topics/"+cacheTopic+"/keys/"...), keys[0]), "?ttl="...)
		body = valueOf(keys[0])
	case opIncr:
		b = append(appendKey(append(b, "POST /v1/topics/"+counterTopic+"/keys/"...), keys[0]), "/add?delta=1&ttl="...)
	default:
		panic("no HTTP request for operation " + op)
	}
	b = strconv.AppendInt(b, int64(keyTTL/time.Second), 10)
	b = strconv.AppendInt(append(b, "s HTTP/1.1\r\nHost: localhost\r\nContent-Length: "...), int64(len(body)), 10)
	return append(append(b, "\r\n\r\n"...), body...)
}

// readHTTPResponse reads the response to one request. Any status outside 2xx is an error, including a redirect to
// another node.
func readHTTPResponse(in *bufio.Reader, op operation, keys []int) error {
	line, err := readLine(in)
	if err != nil {
		return err
	}
	var failure string
	if !bytes.HasPrefix(line, []byte("HTTP/1.1 2")) {
		failure = fmt.Sprintf("unexpected response %q", line)
	}
	body, err := readHTTPBody(in)
	switch {
	case failure != "":
		return fmt.Errorf("%s: %s", failure, bytes.TrimSpace(body))
	case err != nil:
		return err
	case op == opGet:
		return checkValue(keys[0], body)
	case op == opIncr:
		if sum, err := strconv.Atoi(string(bytes.TrimSpace(body))); err != nil || sum < 1 {
			return fmt.Errorf("incrementing a counter returned %q, expected a positive number", body)
		}
	}
	return nil
}

// readHTTPBody skips the headers and returns the body, which is valid until the next read. It supports only
// responses with a Content-Length, which is what Quire sends for a single key.
func readHTTPBody(in *bufio.Reader) ([]byte, error) {
	length := -1
	for {
		line, err := readLine(in)
		if err != nil {
			return nil, err
		}
		if len(line) == 0 {
			break
		}
		if text, ok := bytes.CutPrefix(line, []byte("Content-Length: ")); ok {
			if length, err = strconv.Atoi(string(text)); err != nil {
				return nil, fmt.Errorf("invalid header %q", line)
			}
		}
	}
	if length < 0 {
		return nil, errors.New("the response has no Content-Length")
	}
	return readBytes(in, length)
}
