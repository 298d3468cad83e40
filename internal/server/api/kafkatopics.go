package api

import "context"

// UpdateTopic changes the settings that changes returns for the current ones, as one atomic step. It may call changes several times.
func (k Kafka) UpdateTopic(ctx context.Context, name string, changes func(Settings) (map[string]string, error)) (t TopicInfo, err error) {
	err = k.s.perform(AlterTopic, &name, func() (err error) {
		t, err = k.s.backend.Topics.UpdateTopic(ctx, name, changes)
		return err
	})
	return t, err
}
