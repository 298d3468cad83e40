package catalog

// RedisStreamTopic is the topic in each tenant's default namespace that holds its Redis streams.
const RedisStreamTopic = "redis.streams"

// HoldsRedisStreams reports whether t is a tenant's topic for Redis streams.
func (t *Topic) HoldsRedisStreams() bool {
	return t.Name.Topic == RedisStreamTopic && t.Name.Namespace == DefaultNamespace && t.Type == Log && t.Settings.KeyIndex
}

// RewritesStreams reports whether brokers copy the live state of the topic's Redis streams to the end of the log and
// trim the older segments. They do not if retention is set, because a copy would outlive its original.
func (t *Topic) RewritesStreams() bool {
	return t.HoldsRedisStreams() && t.Settings.RetentionAge == 0 && t.Settings.RetentionBytes == 0
}
