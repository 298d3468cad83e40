package storage

// Full reports whether appends are being rejected because disk space is low.
func (s *Store) Full() bool { return s.space.low() }
