package composefile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/internal/input"
)

// maxFileSize is the size limit of Compose, env and label files.
const maxFileSize = 4 << 20

// checkFileTypeAndSize refuses a file that would block or exhaust memory when read.
func checkFileTypeAndSize(name string) error {
	switch info, err := os.Stat(name); {
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("read %s: not a regular file", name)
	case info.Size() > maxFileSize:
		return &input.TooLargeError{Name: name, Size: info.Size(), Limit: maxFileSize}
	}
	return nil
}

func readFileWithSizeLimit(name string) ([]byte, error) {
	if err := checkFileTypeAndSize(name); err != nil {
		return nil, err
	}
	return input.ReadFile(name, maxFileSize)
}

// localFiles reads an imported project from the caller's machine.
type localFiles struct{}

// isFile is false for a directory, because a Python virtual environment is often called .env.
func (localFiles) isFile(name string) bool { return pathExists(name) && !isDirectory(name) }

func (localFiles) read(name string) ([]byte, error) { return readFileWithSizeLimit(name) }

func (localFiles) home() string {
	dir, _ := os.UserHomeDir() // without one, the path is relative to the root
	return dir
}

// loadLocalProject loads a project twice, because its use of a variable decides whether the value is secret. The first
// load only finds the env files and those uses. Its result and most errors may contain secrets, and are dropped.
func loadLocalProject(ctx context.Context, options Options, placeholders *secretPlaceholders) (*project, error) {
	survey, files, err := openLocalProject(options, placeholders)
	if err != nil {
		return nil, err
	}
	if _ = survey.load(ctx, files, options); survey.budget.err != nil {
		return nil, survey.budget.err // it names only files and keys
	}
	if err := survey.assignPlaceholders(ctx, options.Plain); err != nil {
		return nil, err
	}
	p, files, err := openLocalProject(options, placeholders)
	if err != nil {
		return nil, err
	}
	p.repository = findGitWorkTreeRoot(ctx, p.dir)
	p.declareRequiredVariables(survey.variables)
	err = p.load(ctx, files, options)
	for _, f := range p.variables.files {
		if !slices.ContainsFunc(survey.variables.files, func(known envFile) bool { return maps.Equal(known.values, f.values) }) {
			return nil, errors.New("cannot tell which values of " + displayPath(f.path) + " are secret; set the variables that it refers to in .env")
		}
	}
	return p, err
}

// openLocalProject reads .env, and returns the Compose files to load.
func openLocalProject(options Options, placeholders *secretPlaceholders) (_ *project, files []string, _ error) {
	dir, err := filepath.Abs(filepath.Dir(options.Files[0]))
	if err != nil {
		return nil, nil, err
	}
	p := newProject(localFiles{}, realPath(dir))
	p.placeholders = placeholders
	if err := p.loadInterpolationVariables(options.Name); err != nil {
		return nil, nil, err
	}
	files, err = p.selectComposeFiles(options)
	return p, files, err
}

func (p *project) selectComposeFiles(options Options) ([]string, error) {
	if options.NoOverride || len(options.Files) > 1 {
		return options.Files, nil
	}
	if list := p.variables.values["COMPOSE_FILE"]; list != "" {
		return p.filesFromComposeFileVariable(options.Files[0], list)
	}
	override := FindOverride(options.Files[0])
	if override == "" {
		return options.Files, nil
	}
	p.addWarning(filepath.Base(override), "merged, as by `docker compose up`; to leave it out, run mesh module import %s --no-override",
		shellQuote(options.Files[0]))
	return []string{options.Files[0], override}, nil
}

// filesFromComposeFileVariable returns the files in list, the value of COMPOSE_FILE, if it starts with first.
// Otherwise the user has asked for another project, so it returns only first.
func (p *project) filesFromComposeFileVariable(first, list string) ([]string, error) {
	names := strings.Split(list, cmp.Or(p.variables.values["COMPOSE_PATH_SEPARATOR"], string(filepath.ListSeparator)))
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	files := mapStrings(names, func(name string) string { return absolutePath(p.dir, name) })
	if len(files) == 0 || realPath(files[0]) != realPath(filepath.Join(p.dir, filepath.Base(first))) {
		p.addWarning(".env", "COMPOSE_FILE is not used, as its first entry is not %s; to import %s, name those files in `mesh module import`", first, list)
		return []string{first}, nil
	}
	files[0] = first
	for i, file := range files {
		if !pathExists(file) {
			return nil, fmt.Errorf("COMPOSE_FILE in .env lists %s, which does not exist; correct it, or import with --no-override", names[i])
		}
	}
	if len(files) > 1 {
		p.addWarning(".env", "COMPOSE_FILE adds %s, as in `docker compose up`; to leave that out, pass --no-override", strings.Join(names[1:], ", "))
	}
	return files, nil
}

// scanImportedFile records how a file uses variables. It warns of each unquoted value that YAML alters, such as 1.10.
func (p *project) scanImportedFile(file string, documents []*yaml.Node) {
	seen := map[*yaml.Node]bool{}
	for _, document := range documents {
		p.variables.findStructuralVariables(document, 0)
		for section, entries := range mappingEntries(document) {
			if !slices.Contains([]string{"environment", "args", "labels"}, section.Value) {
				continue
			}
			for key, n := range mergedEntries(entries) {
				var value any
				isParsed := n.Kind == yaml.ScalarNode && n.ShortTag() != "!!timestamp" && n.Decode(&value) == nil && value != nil
				if isParsed && !seen[n] && fmt.Sprint(value) != n.Value {
					p.addWarning(fmt.Sprintf("%s:%d", displayPath(file), n.Line),
						"%s: Compose reads %s as %v; quote the value to keep it as written", key, n.Value, value)
				}
				seen[n] = true
			}
		}
	}
}
