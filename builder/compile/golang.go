package compile

import (
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/build/goflags"
)

// goBuildCache is the name of the builder's cache directory for compiled Go packages (GOCACHE).
const goBuildCache = "build"

var golang = language{
	file: "go.mod", caches: []string{goBuildCache, "mod"}, path: []string{"/usr/local/go/bin"},
	versionCommands: [][]string{{"go", "env", "GOVERSION"}},
	parseVersion:    parseSingleLineVersion,
	plan:            planGoBuild,

	components: listGoDependencies,
}

// goEnvironment returns the fixed environment for go commands.
//
// Go telemetry stays on, because no environment variable disables it. Its files go to a temporary home
// directory, which is deleted after the build.
func goEnvironment(network bool, proxy, mode string) []string {
	if proxy == "" {
		proxy = "https://proxy.golang.org,direct"
	}
	if !network {
		proxy = "off"
	}
	return []string{
		"GOENV=off", "GOWORK=off", "GOTOOLCHAIN=local", "GO111MODULE=on", "GOFLAGS=-mod=" + mode + " -modcacherw",
		"GOPROXY=" + proxy, "GOSUMDB=off", // -mod=readonly already requires every module to be in go.sum
		"CGO_ENABLED=0", "GOOS=linux",
	}
}

func planGoBuild(tree sourceFiles, o Options, at Place) (*Job, error) {
	pkg := relativeGoPackagePattern(o.Package)
	project, err := loadGoProject(tree, o.Dir, pkg, o.arch(), o.CGO)
	if err != nil {
		return nil, err
	}
	src := tree.subtree(o.Dir)
	j := &Job{Collect: at.Out, Warnings: project.warnings, Finish: func(collected []archive.Entry) (Product, error) {
		p, err := productFromBinaries(collected, src, remedyMain, "compile "+pkg+": it has no main package")
		if err == nil {
			p.Components, err = listGoDependencies(src, p)
		}
		if err != nil {
			return p, err
		}
		return withRuntimeFiles(p, src, o.Files)
	}}
	if len(project.mains) > 1 && !src.hasFile(procfile) {
		j.Unclear = severalPrograms
	}
	if len(project.mains) == 1 {
		if err := checkProcfileArguments(src, o); err != nil {
			return nil, err
		}
	}
	env := []string{"GOPATH=" + path.Join(at.Home, "go"), "GOMODCACHE=" + at.Cache("mod"), "GOCACHE=" + at.Cache(goBuildCache)}
	env = append(env, "GOARCH="+o.arch())
	if at.Certificates != "" {
		env = append(env, "SSL_CERT_FILE="+at.Certificates)
	}
	if at.Private != "" {
		env = append(env, "GOPRIVATE="+at.Private)
	}
	if project.workFile != "" {
		env = append(env, "GOWORK="+path.Join(at.Src, project.workFile))
	}
	ldflags, tags := "-ldflags=-s -w -buildid=", []string(nil)
	if o.CGO {
		// Link statically, so that the program runs on any base image. The build tags select pure Go DNS and
		// user lookups, because the glibc versions need dynamic linking.
		ldflags, tags = ldflags+" -linkmode=external -extldflags=-static", []string{"-tags=netgo,osusergo"}
		env = append(env, "CGO_ENABLED=1")
		j.RunsCode = "cgo, whose C sources can include any file of the machine"
		if !o.Sandbox && !at.Trusted {
			env = append(env, "GOCACHE="+path.Join(at.Tmp, "go-build"))
		}
	}
	mode := "vendor"
	if !project.vendored {
		mode = "readonly"
		j.Steps = append(j.Steps, Step{
			What: "fetch dependencies", Dir: o.Dir, Network: true, Caches: true, Secrets: true,
			Args: slices.Concat([]string{"go", "list", "-deps", "-f", "{{with .Error}}{{.}}{{end}}"}, tags, []string{pkg}),
			Env:  mergeEnv(goEnvironment(true, at.Proxy, mode), env),
		})
	}
	j.Steps = append(j.Steps, Step{
		What: "compile", Dir: o.Dir, Caches: !o.CGO,
		// These flags make the program depend only on its source and the compiler's version.
		Args: slices.Concat([]string{"go", "build", goflags.TrimPath, goflags.NoDWARF, "-buildvcs=false", ldflags}, tags, []string{"-o", at.Out + "/", pkg}),
		Env:  mergeEnv(goEnvironment(false, "", mode), env),
	})
	return j, nil
}

const remedyMain = `set "package" to a main package`

// relativeGoPackagePattern converts a package directory to the form that the go command expects, such as
// "./cmd/x".
func relativeGoPackagePattern(pkg string) string {
	if pkg = path.Clean(pkg); pkg == "." {
		return pkg
	}
	return "./" + pkg
}

// mergeEnv joins lists of variables. The last value of each name wins.
func mergeEnv(lists ...[]string) []string {
	var merged []string
	for _, variable := range slices.Concat(lists...) {
		name, _, _ := strings.Cut(variable, "=")
		merged = slices.DeleteFunc(merged, func(v string) bool { return strings.HasPrefix(v, name+"=") })
		merged = append(merged, variable)
	}
	return merged
}
