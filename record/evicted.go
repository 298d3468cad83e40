package record

// EvictedHeader is the name of the header that marks a deletion as an eviction. No client asked for it: a cache
// deleted the key to make room under when-full=evict, or because retention was about to remove its value.
const EvictedHeader = "quire-evicted"
