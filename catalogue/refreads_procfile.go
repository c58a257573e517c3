package catalogue

import (
	"errors"
	"io/fs"
	"path"

	"github.com/mesh-control/mesh/catalogue/source"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/protocol/refread"
	"github.com/mesh-control/mesh/internal/textfile"
)

// expandProcfile adds the containers, jobs and commands of a module's Procfile, as its build will.
func (r refReader) expandProcfile(files *git.Files, module refread.Module) (refread.Module, error) {
	predict := r.service.config.PredictProcesses
	name := path.Join(module.Path, module.Document.Procfile.File)
	lines, hasLines := readOptionalText(files, name)
	scripts, hasScripts := readOptionalText(files, path.Join(path.Dir(name), "package.json"))
	module.Estimated = true
	if predict == nil || !hasLines || !hasScripts {
		return module, nil
	}
	resources, known, err := predict(&module.Document, lines, scripts)
	if err != nil {
		return module, err
	}
	if known {
		module.Document.Resources = resources
		module.Estimated = false
	}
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
