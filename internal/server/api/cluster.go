package api

import (
	"context"

	"github.com/quirelog/quire/internal/auth/rotation"
	"github.com/quirelog/quire/internal/broker/roster"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Directory lists the nodes of a cluster.
type Directory = roster.Directory

// Cluster lets a Service reach the other nodes, to list or close the client connections that they serve. [roster.Roster]
// implements it.
type Cluster interface {
	Directory() Directory
	ListClientsOn(ctx context.Context, node string, q *quirev1.ListClientsRequest) (*quirev1.ListClientsResponse, error)
	CloseClientOn(ctx context.Context, node string, q *quirev1.CloseClientRequest) error
}

// Secrets surveys and retires the credentials of all nodes. NodeSecrets returns the implementation.
type Secrets interface {
	SurveyCredentials(ctx context.Context) *rotation.Survey
	RetireSecrets(ctx context.Context, fingerprints []string) error
}
