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

// PrepareGrowth returns the number of partitions of a topic that the client wants to have count. It fails if the client may not manage
// the topic, or if the cluster cannot add the partitions yet.
func (k Kafka) PrepareGrowth(name string, count int32) (have int32, err error) {
	t, err := k.open(MayManage, name)
	if err == nil {
		err = t.CatchUpTo(count - 1)
	}
	if err != nil {
		return 0, err
	}
	if have = int32(t.Info().Settings.Partitions); count > have {
		err = t.CheckCanGrow()
	}
	return have, err
}
