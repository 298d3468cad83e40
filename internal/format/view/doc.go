// Package view renders the operator's views as JSON, for both the HTTP API and the command line's --json. Its input is the
// messages of the native protocol, which the HTTP server gets from package api and the command line from its client; see
// [wire.Capture]. Records are rendered by package jsonl.
//
// The JSON keys are stable, and the OpenAPI document is generated from these types. Where the released command line
// differs from the HTTP API, compat.go has the difference.
package view
