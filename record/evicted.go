package record

// EvictedHeader is the name of the header that marks a deletion as an eviction. A cache with the setting
// when-full=evict deleted the key to make room, and no client asked for it.
const EvictedHeader = "quire-evicted"
