package compile

import (
	"cmp"
	"maps"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/format"
)

// lockedDistribution is a package of uv.lock or poetry.lock.
type lockedDistribution struct {
	name, version string
	hashes        []string
	hasWheel      bool
	// Where the package comes from; at most one of these is set. Paths are relative to the lock file.
	index, path, url string
	virtual          bool // the package itself is not installed, only its dependencies
	// edges holds the package's dependencies, keyed by the Python extra (optional feature) that enables them.
	// Dependencies that need no extra have the key "".
	edges map[string][]dependencyEdge
}

type dependencyEdge struct {
	to     *lockedDistribution
	marker string
	extras []string
}

// installCondition specifies when pip must install a package. The PEP 508 environment markers in each inner
// list are joined with "and", and the lists are joined with "or".
type installCondition [][]string

// addAlternative changes the condition c to "c or term", where term is a list of PEP 508 environment markers
// that must all be true. It reports whether c changed.
func (c *installCondition) addAlternative(term []string) bool {
	implies := func(a, b []string) bool {
		return !slices.ContainsFunc(b, func(marker string) bool { return !slices.Contains(a, marker) })
	}
	if slices.ContainsFunc(*c, func(old []string) bool { return implies(term, old) }) {
		return false
	}
	*c = append(slices.DeleteFunc(*c, func(old []string) bool { return implies(old, term) }), term)
	return true
}

// markerSuffix formats the condition as the " ; MARKERS" suffix of a requirements.txt line, or "" if it is
// always true.
func (c installCondition) markerSuffix() string {
	var terms []string
	for _, term := range c {
		if len(term) == 0 {
			return ""
		}
		terms = append(terms, "("+strings.Join(term, ") and (")+")")
	}
	slices.Sort(terms)
	return " ; " + strings.Join(terms, " or ")
}

// maxTerms limits the number of terms in a Python package's install condition, which has the form "A or B or
// C". Without a limit, the number could grow exponentially with the depth of the dependency graph.
const maxTerms = 256

// reachableDistributions returns the project's direct and transitive Python dependencies, each with the
// condition for installing it. It returns false if any condition is too complex, meaning that it has more
// than maxTerms terms.
func reachableDistributions(roots []dependencyEdge) (map[*lockedDistribution]*installCondition, bool) {
	type visit struct {
		edges []dependencyEdge
		term  []string
	}
	byExtra := map[string]map[*lockedDistribution]*installCondition{}
	for queue := []visit{{edges: roots}}; len(queue) > 0; queue = queue[1:] {
		for _, edge := range queue[0].edges {
			term := queue[0].term
			if edge.marker != "" && !slices.Contains(term, edge.marker) {
				term = append(slices.Clone(term), edge.marker)
			}
			for _, extra := range append([]string{""}, edge.extras...) {
				extra = format.PythonPackageName(extra)
				if byExtra[extra] == nil {
					byExtra[extra] = map[*lockedDistribution]*installCondition{}
				}
				if byExtra[extra][edge.to] == nil {
					byExtra[extra][edge.to] = &installCondition{}
				}
				if c := byExtra[extra][edge.to]; c.addAlternative(term) {
					if len(*c) > maxTerms {
						return nil, false
					}
					queue = append(queue, visit{edge.to.edges[extra], term})
				}
			}
		}
	}
	return byExtra[""], true
}

// lockedLine matches a safe requirements.txt line: name==version, with optional markers and hashes. Lines
// generated from a lock file must match it, so that the lock file cannot inject pip options.
var lockedLine = regexp.MustCompile(`^[a-z0-9][a-z0-9-]*==[\w.!+-]+( ;( +[\w.,'"()<>=!~*+][\w.,'"()<>=!~*+-]*)+)?( --hash=sha\d+:[0-9a-f]+)*$`)

// convertLockToRequirements generates pip requirements files from uv.lock or poetry.lock, so that neither uv
// nor Poetry has to be downloaded.
func (p *pythonProject) convertLockToRequirements(j *Job, at Place, file, remedy string, read func(file string) ([]dependencyEdge, error)) error {
	roots, err := read(file)
	if err != nil {
		return err
	}
	needed, ok := reachableDistributions(roots)
	if !ok {
		return fault.Failed(ReasonSource, "export it to requirements.txt with hashes", "%s has too many combinations of environment markers", file)
	}
	var hashed, unhashed, names []string
	p.offline = true
	byNameAndVersion := func(a, b *lockedDistribution) int { return strings.Compare(a.name+" "+a.version, b.name+" "+b.version) }
	for _, d := range slices.SortedFunc(maps.Keys(needed), byNameAndVersion) {
		if d.virtual {
			p.required = slices.DeleteFunc(p.required, func(name string) bool { return name == d.name })
			continue
		}
		names = append(names, d.name)
		line, err := p.requirementLine(j, at, file, d, needed[d].markerSuffix())
		if err != nil {
			return err
		}
		if len(d.hashes) > 0 {
			hashed = append(hashed, line)
		} else {
			unhashed = append(unhashed, line)
		}
	}
	if hashed != nil {
		p.hashed = path.Join(generatedDirectory, "hashed.txt")
		p.tree.addFile(p.hashed, strings.Join(hashed, "\n")+"\n")
	}
	if unhashed != nil {
		name := path.Join(generatedDirectory, "unhashed.txt")
		p.tree.addFile(name, strings.Join(unhashed, "\n")+"\n")
		p.unhashed = []string{"--no-deps", "-r", path.Join(at.Src, name)}
	}
	return p.checkLockHasRequiredPackages(file, remedy, names)
}

// requirementLine returns the requirements.txt line for a locked package. It also adds the pip options needed
// to find that package.
func (p *pythonProject) requirementLine(j *Job, at Place, file string, d *lockedDistribution, marker string) (string, error) {
	suffix := marker
	for _, hash := range d.hashes {
		suffix += " --hash=" + hash
	}
	line := d.name + "==" + cmp.Or(d.version, "0") + suffix
	if !lockedLine.MatchString(line) || strings.ContainsFunc(d.url, unicode.IsSpace) {
		return "", fault.Failed(ReasonSource, "generate the lock file again",
			"%s: package %q has an invalid name, version, URL, marker or hash", file, d.name)
	}
	if (!d.hasWheel && marker == "") || len(d.hashes) == 0 || d.url != "" {
		j.markNeedsBuildKit(ReasonSource, "depend on a published wheel", "%s: %s is not a wheel with a hash, so fetching it can run its code", file, d.name)
		p.offline = false
	}
	remote := strings.HasPrefix(d.index, "https://") || strings.HasPrefix(d.index, "http://")
	local := resolvePath(path.Dir(file), cmp.Or(d.path, d.index))
	switch {
	case d.url != "":
		return d.name + " @ " + d.url + suffix, nil
	case remote || d.index+d.path == "":
		p.offline = p.offline && p.hasCommittedWheel(d)
		if remote && hostnameFromURL(d.index) != "pypi.org" {
			p.addPipOption("--extra-index-url=" + d.index)
		}
	case !p.tree.hasFileOrDir(local):
		return "", missingInputError(local, "commit it, or "+remedyInputs,
			"%s: package %s points to %s, which is not among the bundle's files", file, d.name, local)
	case d.index != "":
		p.addPipOption("--find-links=" + path.Join(at.Src, local))
	case strings.HasSuffix(local, ".whl"):
		p.addPipOption("--find-links=" + path.Join(at.Src, path.Dir(local)))
	default:
		j.markNeedsBuildKit(ReasonSource, "depend on a wheel", "%s: %s has to be built from source", file, d.name)
		return d.name + " @ " + (&url.URL{Scheme: "file", Path: path.Join(at.Src, local)}).String() + suffix, nil
	}
	return line, nil
}

func (p *pythonProject) hasCommittedWheel(d *lockedDistribution) bool {
	for file := range p.src.subtree(wheels) {
		if name, _, ok := strings.Cut(file, "-"+d.version+"-"); ok && format.PythonPackageName(name) == d.name {
			return true
		}
	}
	return false
}

func (p *pythonProject) addPipOption(option string) {
	if !slices.Contains(p.options, option) {
		p.options = append(p.options, option)
	}
}

// lockedFile is a wheel or source archive of a distribution.
type lockedFile struct{ File, Hash string }

func collectSHAHashes(files []lockedFile) []string {
	var hashes []string
	for _, f := range files {
		if strings.HasPrefix(f.Hash, "sha") {
			hashes = append(hashes, f.Hash)
		}
	}
	return hashes
}

// pipGitURL returns the git+ URL with which pip installs a package from a commit.
func pipGitURL(repository, commit, subdirectory string) string {
	address := "git+" + repository + "@" + commit
	if subdirectory != "" {
		address += "#subdirectory=" + subdirectory
	}
	return address
}
