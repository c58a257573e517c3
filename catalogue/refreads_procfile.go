package catalogue

import (
	"errors"
	"io/fs"
	"path"

	"github.com/mesh-control/mesh/catalogue/source"
	"github.com/mesh-control/mesh/internal/buildrules"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/procfile"
	"github.com/mesh-control/mesh/internal/protocol/refread"
	"github.com/mesh-control/mesh/internal/textfile"
	"github.com/mesh-control/mesh/schema"
)

// expandProcfile adds the containers, jobs and commands of a module's Procfile, as its build will.
func expandProcfile(files *git.Files, module refread.Module) (refread.Module, error) {
	name := path.Join(module.Path, module.Document.Procfile.File)
	lines, hasLines := readOptionalText(files, name)
	scripts, hasScripts := readOptionalText(files, path.Join(path.Dir(name), "package.json"))
	if !hasLines || !hasScripts {
		module.Estimated = true
		return module, nil
	}
	input := procfile.Source{Procfile: lines, PackageJSON: scripts, Languages: map[string]string{}}
	for name, artifact := range module.Document.Artifacts {
		if artifact.Kind != schema.KindBundle {
			continue
		}
		input.Languages[name] = artifact.Language
		if artifact.Language == "" || artifact.Language == buildrules.Static { // the builder detects the toolchain
			module.Estimated = true
		}
	}
	resources, _, err := procfile.Apply(&module.Document, input)
	if err != nil {
		return module, err
	}
	module.Document.Resources = resources
	return module, nil
}

// readOptionalText returns "" for a missing file. known is false for a file that only a builder reads, such as a link.
func readOptionalText(files *git.Files, name string) (text string, known bool) {
	data, err := readRegularFile(files, name, source.MaxMeshFileBytes)
	if err != nil {
		return "", errors.Is(err, fs.ErrNotExist)
	}
	return textfile.Decode(data), true
}
