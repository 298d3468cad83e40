//go:build !unix

package storage

// ProcessFiles returns the number of file descriptors, including sockets, that the process may have open.
func ProcessFiles() int { return 1 << 16 }
