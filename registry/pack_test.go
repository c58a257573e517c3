package registry_test

import (
	"bytes"
	"io"
	"testing"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
)

// A module packed from one registry and unpacked into another includes its images and attachments.
func TestPackUnpackRoundTrip(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, from *registrytest.Registry) {
		digest := populateRegistry(t, from)
		to := registrytest.Start(t).Client(t)
		var totalBytes int64
		put := func(piece registry.Piece, content io.Reader) error {
			var text []byte
			if content != nil {
				text = must(io.ReadAll(content))
			}
			if content != nil && int64(len(text)) != piece.Size {
				t.Errorf("%s has %d bytes, want %d", piece.Digest, len(text), piece.Size)
			}
			totalBytes += int64(len(text))
			return to.Unpack(t.Context(), piece, func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(text)), nil })
		}
		for range 2 { // unpacking must be idempotent
			if err := from.Client(t).Pack(t.Context(), "web", digest, put); err != nil {
				t.Fatal(err)
			}
		}
		if lacks := must(to.MissingContent(t.Context(), "modules/web", digest)); len(lacks) > 0 || totalBytes == 0 {
			t.Errorf("missing content = %v, want none and a non-empty pack", lacks)
		}
		if attached := must(to.Referrers(t.Context(), "modules/web", digest)); len(attached) != len(attachments) {
			t.Errorf("%d attachments, want %d", len(attached), len(attachments))
		}
	})
}
