package wire

import "net"

// WriteBuffer collects frames to be written together. Small data is copied into one buffer, while large slices
// are referenced without copying. The zero value is an empty buffer.
type WriteBuffer struct {
	// Buf holds the copied data. Callers append to it directly.
	Buf   []byte
	large []large
	size  int // total size of the referenced slices
	// These fields track how much data Next has returned so far. "at" counts the bytes of Buf, "given" counts
	// the slices added with Refer that were returned in full, and "part" counts the returned bytes of the next
	// such slice.
	at, given, part int
}

// large is a slice that the buffer references instead of copying. Its at field is the position in
// WriteBuffer.Buf at which it is inserted into the output.
type large struct {
	at int
	b  []byte
}

// keptLarge is the largest capacity at which Reset keeps the list of referenced slices for reuse.
const keptLarge = 64

// Refer appends b without copying it. b must not change until it has been written.
func (p *WriteBuffer) Refer(b []byte) {
	if len(b) > 0 {
		p.large = append(p.large, large{len(p.Buf), b})
		p.size += len(b)
	}
}

// Size returns the total number of bytes, copied and referenced.
func (p *WriteBuffer) Size() int { return len(p.Buf) + p.size }

// Plain reports whether all data is in Buf.
func (p *WriteBuffer) Plain() bool { return len(p.large) == 0 }

// Next appends the next slices to write, at most limit bytes in total, to list. It returns the list and the
// number of bytes added, which is 0 at the end.
func (p *WriteBuffer) Next(list net.Buffers, limit int) (net.Buffers, int) {
	size := 0
	for size < limit {
		var b []byte
		switch {
		case p.given < len(p.large) && p.large[p.given].at == p.at:
			b = p.large[p.given].b[p.part:]
			b = b[:min(len(b), limit-size)]
			if p.part += len(b); p.part == len(p.large[p.given].b) {
				p.given, p.part = p.given+1, 0
			}
		case p.at < len(p.Buf):
			end := len(p.Buf)
			if p.given < len(p.large) {
				end = p.large[p.given].at
			}
			b = p.Buf[p.at:min(end, p.at+limit-size)]
			p.at += len(b)
		default:
			return list, size
		}
		list = append(list, b)
		size += len(b)
	}
	return list, size
}

// Drop removes the first n bytes after they have been written. The buffer must not contain slices added with
// Refer.
func (p *WriteBuffer) Drop(n int) { p.Buf = append(p.Buf[:0], p.Buf[n:]...) }

// Reset empties the buffer. It retains the memory for reuse unless the capacity exceeds keep bytes.
func (p *WriteBuffer) Reset(keep int) {
	if cap(p.Buf) > keep || cap(p.large) > keptLarge {
		*p = WriteBuffer{}
		return
	}
	clear(p.large)
	*p = WriteBuffer{Buf: p.Buf[:0], large: p.large[:0]}
}
