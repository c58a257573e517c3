package carried

import (
	"encoding/binary"
	"os"
	"slices"
	"strings"
)

// stripErlangModules removes the debug information and documentation from the image's compiled Erlang modules. They are
// compressed already, and would be most of the broker's download.
func (t imageFiles) stripErlangModules() error {
	for name, e := range t.entries {
		if e.from == "" || !strings.HasSuffix(name, ".beam") {
			continue
		}
		module, err := os.ReadFile(e.from)
		if err != nil {
			return err
		}
		t.addTextFile(name, string(stripBeam(module)), e.mode)
	}
	return nil
}

// stripBeam removes the chunks Dbgi and Docs from a BEAM file. It returns a file in any other format unchanged.
func stripBeam(module []byte) []byte {
	const fileHeader, chunkHeader = 12, 8
	if len(module) < fileHeader || string(module[:4]) != "FOR1" || string(module[8:12]) != "BEAM" {
		return module
	}
	stripped := slices.Clone(module[:fileHeader])
	for rest := module[fileHeader:]; len(rest) > 0; {
		if len(rest) < chunkHeader {
			return module
		}
		size := chunkHeader + (int64(binary.BigEndian.Uint32(rest[4:]))+3)/4*4
		if size > int64(len(rest)) {
			return module
		}
		if id := string(rest[:4]); id != "Dbgi" && id != "Docs" {
			stripped = append(stripped, rest[:size]...)
		}
		rest = rest[size:]
	}
	binary.BigEndian.PutUint32(stripped[4:], uint32(len(stripped)-chunkHeader))
	return stripped
}
