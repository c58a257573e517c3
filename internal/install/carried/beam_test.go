package carried

import (
	"bytes"
	"testing"
)

const (
	codeChunk = "Code\x00\x00\x00\x03abc\x00"
	beamFile  = "FOR1\x00\x00\x00\x1cBEAM" + "Dbgi\x00\x00\x00\x01x\x00\x00\x00" + codeChunk
)

func TestStripBeamRemovesOnlyDebugChunks(t *testing.T) {
	for in, want := range map[string]string{beamFile: "FOR1\x00\x00\x00\x10BEAM" + codeChunk, beamFile[:34]: beamFile[:34], "\x1f\x8b": "\x1f\x8b"} {
		if got := string(stripBeam([]byte(in))); got != want {
			t.Errorf("stripBeam(%q) = %q, want %q", in, got, want)
		}
	}
}

func FuzzStripBeam(f *testing.F) {
	f.Add([]byte(beamFile))
	f.Fuzz(func(t *testing.T, module []byte) {
		once := stripBeam(module)
		if twice := stripBeam(once); len(once) > len(module) || !bytes.Equal(once, twice) {
			t.Errorf("stripBeam(%q) = %q, and then %q", module, once, twice)
		}
	})
}
