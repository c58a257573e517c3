package carried

import (
	"fmt"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/mesh-control/mesh/internal/install/packaged"
)

// WritePrograms writes [packaged.Image] to out, as an OCI layout of the programs in dir.
func WritePrograms(dir, out string) error {
	index, err := packaged.ReadIndex(dir)
	if err != nil {
		return err
	}
	t := System{}.newImageFiles()
	t.addFile(packaged.IndexFile, filepath.Join(dir, packaged.IndexFile), 0o644)
	for _, module := range packaged.BuiltAtFirstUse {
		for _, program := range index.Modules[module].Programs {
			t.addFile(program.File(module), filepath.Join(dir, program.File(module)), 0o644)
		}
	}
	if err := writeImageLayout(out, t, v1.Config{}); err != nil {
		return fmt.Errorf("assemble image %s: %w; %s", packaged.Image, err, packaged.RemedyDamaged)
	}
	return nil
}
