//go:build suites

package main

// This import keeps kafka-go in go.mod, so that kafka-go.test.js can run the library's own tests.
import _ "github.com/segmentio/kafka-go"
