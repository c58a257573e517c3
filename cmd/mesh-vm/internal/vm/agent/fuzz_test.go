//go:build linux

package agent

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/filecopy"
	"github.com/mesh-control/mesh/internal/protocol/stream"
)

// The types of HTTP/2 frames.
const (
	h2Data     = 0
	h2Headers  = 1
	h2Settings = 4
)

func h2Frame(kind, flags, id byte, payload []byte) []byte {
	return slices.Concat(binary.BigEndian.AppendUint32(nil, uint32(len(payload)))[1:], []byte{kind, flags, 0, 0, 0, id}, payload)
}

// validReply returns a server's bytes for a first request that prints the output and succeeds.
func validReply(output []byte) []byte {
	body := slices.Concat(binary.BigEndian.AppendUint16([]byte{1}, uint16(len(output))), output, []byte("\x04\x00\x02{}"))
	return slices.Concat(h2Frame(h2Settings, 0, 0, nil), h2Frame(h2Headers, 4, 1, []byte{0x88}), h2Frame(h2Data, 1, 1, body))
}

// replay sends the reply once the client's first request has arrived.
func replay(conn net.Conn, reply []byte) {
	const prefaceSize = 24
	io.CopyN(io.Discard, conn, prefaceSize)
	for header := make([]byte, 9); header[3] != h2Headers; {
		if _, err := io.ReadFull(conn, header); err != nil {
			return
		}
		io.CopyN(io.Discard, conn, int64(binary.BigEndian.Uint32(header)>>8))
	}
	go io.Copy(io.Discard, conn)
	conn.Write(reply)
}

func TestFuzzSeedIsAValidReply(t *testing.T) {
	client, guest := net.Pipe()
	go replay(guest, validReply([]byte("text")))
	session, err := stream.Connect(t.Context(), client)
	must(t, err)
	defer session.Close()
	var output bytes.Buffer
	if _, err := session.Exec(t.Context(), stream.Size{}, nil, &output, io.Discard); output.String() != "text" {
		t.Errorf("output = %q, %v; want text", &output, err)
	}
}

// FuzzGuestReply gives a download arbitrary bytes. The supervisor reads the serial port with the same client.
func FuzzGuestReply(f *testing.F) {
	for _, name := range []string{"file", "../file", "link/file"} {
		var output bytes.Buffer
		archive := tar.NewWriter(&output)
		for _, header := range []tar.Header{
			{Name: ".", Typeflag: tar.TypeDir, PAXRecords: map[string]string{"MESH.entries": "3", "MESH.bytes": "0"}},
			{Name: "link", Typeflag: tar.TypeSymlink, Linkname: ".."}, {Name: name, Typeflag: tar.TypeReg}, {Name: name, Typeflag: tar.TypeReg},
		} {
			must(f, archive.WriteHeader(&header))
		}
		f.Add(validReply(output.Bytes()))
	}
	f.Add(validReply([]byte("text")))
	f.Fuzz(func(t *testing.T, reply []byte) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		client, guest := net.Pipe()
		go func() {
			replay(guest, reply)
			guest.Close()
		}()
		session, err := stream.Connect(ctx, client)
		must(t, err)
		defer session.Close()
		var output bytes.Buffer
		if session.Exec(ctx, stream.Size{}, nil, &output, io.Discard); ctx.Err() != nil || output.Len() > len(reply) {
			t.Fatalf("a reply of %d bytes printed %d, with the timeout %v; want no more, and no timeout", len(reply), output.Len(), ctx.Err())
		}
		if output.Len() == 0 {
			return
		}
		root, err := os.OpenRoot(t.TempDir())
		must(t, err)
		defer root.Close()
		must(t, root.Mkdir("destination", 0o700))
		filecopy.Receive(&output, filecopy.Destination{Root: root, Path: "destination", Overwrite: true, Owner: files.KeepOwner})
		if entries, err := os.ReadDir(root.Name()); len(entries) != 1 || !entries[0].IsDir() {
			t.Errorf("the destination's parent has %v, %v; want only the destination", entries, err)
		}
	})
}

// FuzzSerialPort gives the supervisor arbitrary bytes from the start. It must return, without a panic.
func FuzzSerialPort(f *testing.F) {
	f.Add([]byte(strings.Repeat("stale", 1000) + "\n" + greetingPrefix + "A\n" + greetingPrefix + "B\n"))
	f.Add(append([]byte(greetingPrefix+"A\n"), validReply(nil)...))
	f.Fuzz(func(t *testing.T, sent []byte) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		port, guest := net.Pipe()
		go io.Copy(io.Discard, guest)
		link := &Link{Connected: func(context.Context) {
			if !bytes.Contains(sent, []byte(greetingPrefix)) {
				t.Error("a session started without a greeting")
			}
		}}
		if link.runSession(ctx, bufferedConn{port, bufio.NewReader(bytes.NewReader(sent))}); ctx.Err() != nil {
			t.Error("the session outlived its input")
		}
	})
}
