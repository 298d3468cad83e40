package wire

import (
	"bytes"
	"net"
	"slices"
	"testing"
)

// A WriteBuffer returns its bytes in the order in which they were added, for any write size.
func TestWriteBufferPreservesOrder(t *testing.T) {
	for _, most := range []int{1, 2, 3, 7, 100} {
		var p WriteBuffer
		var want []byte
		for i, n := range []int{3, 0, 1, 9, 4} {
			small, large := bytes.Repeat([]byte{byte(i)}, 2), bytes.Repeat([]byte{byte(100 + i)}, n)
			if i%2 == 0 {
				p.Buf = append(p.Buf, small...)
				want = append(want, small...)
			}
			p.Refer(large)
			want = append(want, large...)
		}
		if p.Size() != len(want) || p.Plain() {
			t.Errorf("%d bytes, want %d, plain %v", p.Size(), len(want), p.Plain())
		}
		var got []byte
		for {
			list, n := p.Next(nil, most)
			if n == 0 {
				break
			}
			b := slices.Concat(list...)
			if len(b) != n || n > most {
				t.Errorf("got %d bytes with reported size %d, limit %d", len(b), n, most)
			}
			got = append(got, b...)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("in pieces of %d: %v, want %v", most, got, want)
		}
	}
}

func TestWriteBufferRetainsOnlySmallBuffers(t *testing.T) {
	p := WriteBuffer{Buf: make([]byte, 10, 100)}
	p.Drop(4)
	if p.Size() != 6 {
		t.Errorf("Size() = %d after consuming 4 of 10 bytes, want 6", p.Size())
	}
	if p.Reset(100); p.Size() != 0 || cap(p.Buf) != 100 {
		t.Errorf("after Reset: size %d, capacity %d, want 0 and 100", p.Size(), cap(p.Buf))
	}
	if p.Reset(99); cap(p.Buf) != 0 {
		t.Errorf("Reset kept a buffer of %d bytes, want none", cap(p.Buf))
	}
	if list, n := p.Next(net.Buffers{}, 10); n != 0 || len(list) != 0 {
		t.Errorf("Next on an empty buffer returned %d bytes", n)
	}
}
