package plan

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"path"
	"runtime"
	"slices"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/parser"
	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/schema"
)

// Image is the input of an image build.
type Image struct {
	Dockerfile []byte
	Context    []archive.Entry // the build context, without the files that .dockerignore excludes
	// DockerfilePath is where the repository has the Dockerfile's text, after following symbolic links.
	DockerfilePath string
	// SharedInputs lists the other repository paths whose change can affect any step: the ignore files, and symbolic
	// links and their targets.
	SharedInputs []string

	parsed []*Dockerfile // the Dockerfile as evaluated for each target platform
}

func (m Module) planImage(s *Step) (err error) {
	if s.Dockerfile, err = m.resolveArtifactPath(s.Name, "dockerfile", s.Artifact.Dockerfile); err != nil {
		return err
	}
	s.Context, err = m.resolveArtifactPath(s.Name, "context", cmp.Or(s.Artifact.Context, path.Dir(path.Clean(s.Artifact.Dockerfile))))
	return err
}

// Image reads and validates an image step's Dockerfile and build context.
func (m Module) Image(s Step) (*Image, error) {
	text, err := m.readFileFollowingSymlinks(s.Dockerfile)
	if errors.Is(err, errAbsentSubmodule) {
		return nil, err
	}
	if err != nil {
		return nil, fault.Failed(ReasonDockerfile, `set "dockerfile" to a committed file`, "%w", err)
	}
	image := &Image{Dockerfile: text}
	platforms := s.Artifact.Platforms
	if len(platforms) == 0 {
		platforms = []string{"linux/" + runtime.GOARCH}
	}
	for _, platform := range platforms {
		if !strings.HasPrefix(platform, "linux/") {
			return nil, fault.Failed(ReasonInvalidModule, `remove it from "platforms"`, "cannot build for %s: only Linux images are supported", platform)
		}
		parsed, err := parseDockerfileForTarget(text, s.Artifact.Args, platform, s.Artifact.Target)
		if err != nil {
			return nil, err
		}
		if err := parsed.checkNetworkAndSecretsAllowed(s.Artifact, m.BuildVariables); err != nil {
			return nil, err
		}
		image.parsed = append(image.parsed, parsed)
	}
	ignore, err := m.readDockerignore(s)
	if err != nil {
		return nil, err
	}
	if image.Context, image.SharedInputs, err = m.listUnignoredEntries(s.Context, ignore); err != nil {
		return nil, err
	}
	target, _ := m.followLink(s.Dockerfile) // reading the file has reported any error
	if image.DockerfilePath = cmp.Or(target, s.Dockerfile); image.DockerfilePath != s.Dockerfile {
		image.SharedInputs = append(image.SharedInputs, s.Dockerfile)
	}
	for _, name := range dockerignorePaths(s) {
		if m.isVisibleToBuild(name) && m.Files.Exists(name) {
			target, _ := m.followLink(name) // an ignore file that is not used may be a broken link
			image.SharedInputs = append(image.SharedInputs, name, cmp.Or(target, name))
		}
	}
	return image, archive.CheckContext(image.Context)
}

// settingInstructions change only the configuration of an image, unless a step follows them.
var settingInstructions = []string{"cmd", "entrypoint", "env", "expose", "healthcheck", "label", "maintainer", "stopsignal", "user", "volume"}

// WithoutFinalSettings returns the lines of a Dockerfile that can affect the image's files. It returns all lines of an
// invalid one.
func WithoutFinalSettings(dockerfile []byte) []byte {
	parsed, err := parser.Parse(bytes.NewReader(dockerfile))
	if err != nil {
		return dockerfile
	}
	end := 0
	for _, instruction := range parsed.AST.Children {
		if !slices.Contains(settingInstructions, strings.ToLower(instruction.Value)) {
			end = instruction.EndLine
		}
	}
	lines := bytes.Split(dockerfile, []byte("\n"))
	return bytes.Join(lines[:min(end, len(lines))], []byte("\n"))
}

// checkNetworkAndSecretsAllowed checks the Dockerfile against the artifact's settings in module.json. It
// rejects an ADD from a URL if the network is off, and any required secret that the artifact does not list.
func (d *Dockerfile) checkNetworkAndSecretsAllowed(a schema.Artifact, variables []string) error {
	if a.Network == schema.NetworkNone && len(d.urls) > 0 {
		return fault.Failed(ReasonNetworkOff, RemedyNetworkNone, "Dockerfile line %d: ADD %s needs a network", d.urls[0].line, d.urls[0].name)
	}
	for _, secret := range d.secrets {
		if secret.required && !slices.Contains(slices.Concat(a.Secrets, variables), secret.name) {
			return fault.Failed(ReasonSecretMissing, RemedyListSecret, "Dockerfile line %d requires the secret %s", secret.line, secret.name)
		}
	}
	return nil
}

func dockerignorePaths(s Step) []string {
	return []string{s.Dockerfile + ".dockerignore", path.Join(s.Context, ".dockerignore")}
}

// readDockerignore reads <Dockerfile>.dockerignore, or else the build context's .dockerignore. It returns nil
// if neither exists.
func (m Module) readDockerignore(s Step) (*patternmatcher.PatternMatcher, error) {
	names := dockerignorePaths(s)
	found := slices.IndexFunc(names, func(name string) bool { return m.isVisibleToBuild(name) && m.Files.Exists(name) })
	if found < 0 {
		return nil, nil
	}
	data, err := m.readFileFollowingSymlinks(names[found])
	if err != nil {
		return nil, fault.Failed(ReasonDockerfile, "", "%w", err)
	}
	patterns, readErr := ignorefile.ReadAll(bytes.NewReader(data))
	matcher, err := patternmatcher.New(patterns)
	if err = cmp.Or(readErr, err); err != nil {
		return nil, fault.Failed(ReasonDockerfile, "correct the pattern", "%s: %w", names[found], err)
	}
	return matcher, nil
}

// checkImage validates an image artifact without building it. It also reports files that the Dockerfile tries
// to copy but that are missing from the build context. In a real build, BuildKit reports those.
func (m Module) checkImage(s Step) error {
	image, err := m.Image(s)
	if err != nil {
		return err
	}
	var missing []string
	for _, parsed := range image.parsed {
		for _, source := range parsed.sources {
			problem := fmt.Sprintf("Dockerfile line %d: %s", source.line, source.name)
			if image.copySourceMayExist(source.name) || slices.Contains(missing, problem) {
				continue
			}
			if err := m.absentSubmoduleError(joinRepoPath(s.Context, path.Join("/", source.name)[1:])); err != nil {
				return fmt.Errorf("%s: %w", problem, err)
			}
			missing = append(missing, problem)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return fault.Failed(ReasonImage, `commit it and check .dockerignore and "context"; list paths outside the module under "inputs"`,
		"not found in the build context %s: %s", dirOrDot(s.Context), strings.Join(missing, "; "))
}

// copySourceMayExist returns false only if a COPY source is definitely missing from the build context. It
// returns true for any glob pattern, because COPY allows patterns that match nothing.
func (i *Image) copySourceMayExist(source string) bool {
	name := path.Join("/", source)[1:]
	return name == "" || strings.ContainsAny(name, `*?[\`) || slices.ContainsFunc(i.Context, func(e archive.Entry) bool {
		return subpath.WithinRelative(e.Name, name) || (e.Kind == archive.Link && subpath.WithinRelative(name, e.Name))
	})
}

func (m Module) collectDockerfileWarnings(s Step) (warnings []string) {
	image, err := m.Image(s)
	if err != nil {
		return nil // Module.Check reports this error
	}
	d := image.parsed[0]
	warnings = image.emptyContextWarnings(s)
	if frontend, _, _, ok := parser.DetectSyntax(d.text); ok && !strings.Contains(frontend, "docker/dockerfile") {
		warnings = append(warnings, fmt.Sprintf("# syntax=%s is ignored: Mesh always uses the standard Dockerfile syntax", frontend))
	}
	if downloads := slices.Concat(d.downloads, d.urls); len(downloads) > 0 {
		condition := `the builder's "network" setting must be on`
		if s.Artifact.Network == schema.NetworkNone {
			condition = `the artifact has "network": "none"`
		}
		warnings = append(warnings, fmt.Sprintf("Dockerfile line %d (%s) probably needs a network; %s", downloads[0].line, downloads[0].name, condition))
	}
	for _, secret := range d.secrets {
		if !slices.Contains(slices.Concat(s.Artifact.Secrets, m.BuildVariables), secret.name) {
			warnings = append(warnings, fmt.Sprintf("Dockerfile line %d will not get the secret %s: %s", secret.line, secret.name, RemedyListSecret))
		}
	}
	return warnings
}

// emptyContextWarnings warns if a Dockerfile in a subdirectory copies its whole directory, but the directory
// contains only Dockerfiles and .dockerignore files. The author probably forgot to set "context" to a parent
// directory.
func (i *Image) emptyContextWarnings(s Step) []string {
	hasContent := slices.ContainsFunc(i.Context, func(e archive.Entry) bool {
		return e.Name != path.Base(s.Dockerfile) && !strings.Contains(e.Name, "Dockerfile") && path.Ext(e.Name) != ".dockerignore"
	})
	if hasContent || s.Artifact.Context != "" || path.Dir(s.Artifact.Dockerfile) == "." {
		return nil
	}
	for _, source := range i.parsed[0].sources {
		if path.Join("/", source.name) == "/" {
			return []string{fmt.Sprintf(`Dockerfile line %d copies the build context %s, which contains only Dockerfiles; `+
				`set "context": "." to copy the module's directory`,
				source.line, dirOrDot(s.Context))}
		}
	}
	return nil
}

// DeclaresArg reports whether the stages that are built, or the lines before them, have an ARG of that name.
func (i *Image) DeclaresArg(name string) bool {
	return slices.ContainsFunc(i.parsed, func(d *Dockerfile) bool { return slices.Contains(d.argNames, name) })
}
