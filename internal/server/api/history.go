package api

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// ReaderHistory returns the backlog of a group or queue during the last hour. It needs the same permissions as their description.
func (s *Session) ReaderHistory(ctx context.Context, req *quirev1.ReaderHistoryRequest) (*quirev1.ReaderHistoryResponse, error) {
	if req.Kafka {
		if _, err := s.Groups().describeKafka(ctx, req.Topic, req.Group); err != nil {
			return nil, err
		}
	}
	return inspect[*quirev1.ReaderHistoryResponse](ctx, s, req, &req.Topic)
}
