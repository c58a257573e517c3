package composefile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"
)

// project is a loaded Compose project. Its paths are absolute.
type project struct {
	*types.Project
	report
	dir        string // of the first Compose file, without symbolic links
	repository repository
	variables  variables
	scanned    map[string]bool
	// parentPaths are the paths that the files write as "../x". Once loaded, they cannot be
	// told from absolute paths, which mean paths on the node.
	parentPaths []string
}

func load(ctx context.Context, options Options) (*project, error) {
	logrus.SetOutput(io.Discard) // compose-go logs unset variables; they become notes instead
	if err := checkFile(options.Files[0]); err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(filepath.Dir(options.Files[0]))
	if err != nil {
		return nil, err
	}
	p := &project{dir: realPath(dir), scanned: map[string]bool{}}
	p.repository = findRepository(ctx, p.dir)
	if err := p.readVariables(ctx, options.Name); err != nil {
		return nil, err
	}
	details := types.ConfigDetails{WorkingDir: p.dir, Environment: p.variables.values}
	for _, file := range p.selectFiles(options) {
		content, err := p.readCompose(file)
		if err != nil {
			return nil, err
		}
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: file, Content: content})
	}
	if err := p.decode(ctx, details, options); err != nil {
		message := strings.Replace(err.Error(), " false schema", " is not a Compose key", 1)
		if rest, namesFile := strings.CutPrefix(message, "validating "); namesFile {
			return nil, errors.New(rest)
		}
		return nil, fmt.Errorf("%s: %s", options.Files[0], message)
	}
	return p, nil
}

func (p *project) selectFiles(options Options) []string {
	if list := p.variables.values["COMPOSE_FILE"]; list != "" && len(options.Files) == 1 {
		p.note(".env", "COMPOSE_FILE is not used; to merge %s, name the files as arguments", list)
	}
	override := overrideOf(options.Files[0])
	if override == "" || options.NoOverride || len(options.Files) > 1 {
		return options.Files
	}
	p.note(filepath.Base(override), "merged, as by `docker compose up`; to leave it out, pass --no-override")
	return []string{options.Files[0], override}
}

func (p *project) decode(ctx context.Context, details types.ConfigDetails, options Options) (err error) {
	// compose-go asserts the types of some values before it validates them.
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("a key has a value of the wrong type (%v); `docker compose config` may show which", cause)
		}
	}()
	configure := func(o *loader.Options) {
		o.SetProjectName(options.Name, true)
		o.SkipResolveEnvironment, o.SkipResolveLabels = true, true
		o.Interpolate.Substitute = p.substitute
		if o.Profiles = options.Profiles; len(o.Profiles) == 0 {
			o.Profiles = mapStrings(strings.Split(p.variables.values["COMPOSE_PROFILES"], ","), strings.TrimSpace)
		}
	}
	model, err := loader.LoadModelWithContext(ctx, details, configure)
	if err != nil {
		return err
	}
	// compose-go interpolates in map order.
	slices.SortFunc(p.notes, func(a, b Note) int { return strings.Compare(a.Where+a.Message, b.Where+b.Message) })
	p.noteUnsupportedKeys(model, "", "")
	p.Project, err = loader.ModelToProject(model, loader.ToOptions(&details, []func(*loader.Options){configure}), details)
	if err != nil {
		return err
	}
	for _, profile := range options.Profiles {
		if profile != "*" && !slices.Contains(p.Services.GetProfiles(), profile) {
			return fmt.Errorf("no service has the profile %q", profile)
		}
	}
	return p.loadTagged(ctx, details, configure)
}
