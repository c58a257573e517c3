package ingress

import (
	"bytes"
	"crypto/tls"
	"io"
	"math"
	"slices"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

func TestStreamThatCrossesGoAwayIsServed(t *testing.T) {
	n := startMesh(t, 1, func(c *Config) { c.timeouts.quiet = 3 * time.Second })[0]
	n.deploy(reply("served"))
	config := clientTLS(shop)
	config.NextProtos = []string{"h2"}
	conn := must(tls.Dial("tcp", n.config.HTTPS, config))
	defer conn.Close()
	io.WriteString(conn, http2.ClientPreface)
	framer := http2.NewFramer(conn, conn)
	check(t, framer.WriteSettings())

	go n.shutdown()
	expect(t, "last stream", nextFrame[*http2.GoAwayFrame](t, framer).LastStreamID, math.MaxInt32)
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for name, value := range map[string]string{":method": "POST", ":scheme": "https", ":authority": shop, ":path": "/"} {
		encoder.WriteField(hpack.HeaderField{Name: name, Value: value})
	}
	check(t, framer.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: block.Bytes(), EndStream: true, EndHeaders: true}))
	expect(t, "body", string(nextFrame[*http2.DataFrame](t, framer).Data()), "served")
}

func nextFrame[F http2.Frame](t *testing.T, framer *http2.Framer) F {
	for {
		frame, err := framer.ReadFrame()
		check(t, err)
		if wanted, ok := frame.(F); ok {
			return wanted
		}
	}
}

func FuzzFrameTracker(f *testing.F) {
	f.Add([]byte{0, 1, 200}, uint8(0))
	f.Add([]byte{9, 0, 7}, uint8(17))
	f.Fuzz(func(t *testing.T, sizes []byte, writeSize uint8) {
		var output bytes.Buffer
		framer, boundaries := http2.NewFramer(&output, nil), map[int]bool{}
		for _, size := range sizes {
			framer.WriteData(1, false, make([]byte, 3*int(size)))
			boundaries[output.Len()] = true
			framer.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: make([]byte, size)})
			framer.WriteContinuation(1, true, nil)
			boundaries[output.Len()] = true
		}
		framer.WriteGoAway(1, http2.ErrCodeNo, nil)
		framer.WriteData(1, true, nil)
		var tracker frameTracker
		offset := 0
		for write := range slices.Chunk(output.Bytes(), int(writeSize)+1) {
			tracker.advance(write)
			if offset += len(write); tracker.canInsertGoAway() != boundaries[offset] {
				t.Fatalf("canInsertGoAway at %d = %t", offset, !boundaries[offset])
			}
		}
	})
}
