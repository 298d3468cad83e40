package client

import (
	"context"
	"iter"
)

// Admin manages topics, nodes, identities, tenants and backups. It uses the connection of its [Client], needs no
// closing, and is safe for concurrent use.
type Admin struct{ c *Client }

// Admin returns a handle for administration. It does not contact the broker.
func (c *Client) Admin() *Admin { return &Admin{c} }

// Collect reads a list, such as [Admin.Topics] or [Queue.DeadLetters], into a slice. It returns nil and the first
// error, if there is one.
func Collect[T any](list iter.Seq2[T, error]) ([]T, error) {
	var items []T
	for item, err := range list {
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

// onePage returns an iterator over a list that the broker sends in one response.
func onePage[T any](ctx context.Context, list func(context.Context) ([]T, error)) iter.Seq2[T, error] {
	return scanAll(func(string) ([]T, string, error) {
		items, err := list(ctx)
		return items, "", err
	})
}
