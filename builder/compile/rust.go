package compile

import (
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
)

var rust = language{
	file: "Cargo.toml", caches: []string{"cargo"}, path: []string{"/usr/local/cargo/bin", "/usr/local/bin"},
	versionCommands: [][]string{{"rustc", "--version"}, {"cc", "-dumpfullversion"}},
	parseVersion:    func(lines []string) (string, error) { return joinToolVersions(lines, "rustc", "cc") },
	plan:            planRustBuild,

	components: listRustDependencies,
}

// rustTargetTriple returns an architecture's target triple, to pass to Cargo. Without an explicit target, Cargo
// applies RUSTFLAGS to procedural macros too. Those flags enable static linking, which is meant only for the
// program.
func rustTargetTriple(arch string) string {
	if arch == "arm64" {
		return "aarch64-unknown-linux-gnu"
	}
	return "x86_64-unknown-linux-gnu"
}

// rustOutput is the directory, relative to the workspace, in which cargo installs the binaries of a crate
// that has no Cargo.lock.
const rustOutput = ".mesh-install"

func planRustBuild(tree sourceFiles, o Options, at Place) (*Job, error) {
	src, crate := tree.subtree(o.Dir), path.Join(o.Dir, o.Package)
	if !src.hasFile("Cargo.toml") {
		return nil, fault.Failed(ReasonSource, `set "path" to the directory that contains Cargo.toml`, "there is no Cargo.toml")
	}
	root, err := checkCrate(tree, crate)
	if err != nil {
		return nil, err
	}
	workspace := tree.subtree(root)
	locked := workspace.hasFile("Cargo.lock")
	vendor := path.Join(root, "vendor")
	if src.hasDir("vendor") {
		vendor = path.Join(o.Dir, "vendor")
	}
	vendored := tree.hasDir(vendor)
	home := at.Cache("cargo")
	if vendored {
		home = path.Join(at.Home, "cargo")
	}
	flags := []string{
		"-Ctarget-feature=+crt-static", "-Cstrip=symbols", "-Clink-arg=-Wl,--build-id=none",
		"--remap-path-prefix=" + at.Src + "=/src", "--remap-path-prefix=" + home + "=/cargo", "--remap-path-prefix=" + at.Tmp + "=/tmp",
	}
	env := []string{
		"CARGO_HOME=" + home, "CARGO_TARGET_DIR=" + path.Join(at.Tmp, "target"), "CARGO_INCREMENTAL=0", "CARGO_TERM_COLOR=never",
		"CARGO_ENCODED_RUSTFLAGS=" + strings.Join(flags, "\x1f"),
	}
	if at.Certificates != "" {
		env = append(env, "CARGO_HTTP_CAINFO="+at.Certificates)
	}
	j := &Job{Collect: path.Join(at.Out, "bin"), RunsCode: "build scripts and procedural macros of its crates, if it has any"}
	if hasSingleBinaryTarget(tree.subtree(path.Join(o.Dir, o.Package))) {
		if err := checkProcfileArguments(src, o); err != nil {
			return nil, err
		}
	}
	j.Finish = func(collected []archive.Entry) (Product, error) {
		return assembleRustBundle(collected, src, workspace, o)
	}
	out, lockFlag := at.Out, []string{"--locked"}
	if !locked {
		const cause, remedy = "there is no Cargo.lock beside Cargo.toml", "run cargo generate-lockfile and commit Cargo.lock"
		if o.Hermetic {
			return nil, fault.Failed(ReasonNotLocked, remedy, cause)
		}
		j.warnUnlockedDependencies(cause, remedy)
		// Treat the whole workspace as build output, so that the SBOM can use the Cargo.lock that cargo
		// generates.
		j.Collect, out, lockFlag = path.Join(at.Src, root), path.Join(at.Src, root, rustOutput), nil
		j.Finish = func(collected []archive.Entry) (Product, error) {
			built := newSourceFiles(collected)
			return assembleRustBundle(built.subtree(rustOutput+"/bin").entries(), src, built, o)
		}
	}
	common := []string{"--target", rustTargetTriple(o.arch())}
	if vendored {
		common = append(common, "--config", `source.crates-io.replace-with="vendored-sources"`, "--config",
			`source.vendored-sources.directory=`+strconv.Quote(path.Join(at.Src, vendor)))
	} else if at.Proxy != "" {
		common = append(common, "--config", `source.crates-io.replace-with="mesh"`, "--config", `source.mesh.registry=`+strconv.Quote(at.Proxy))
	}
	if !vendored || !locked {
		j.Steps = append(j.Steps, Step{
			What: "fetch dependencies", Env: env, Dir: o.Dir, Network: !vendored, Caches: true, Secrets: true, Apart: !o.allowsNetwork(),
			Args: slices.Concat([]string{"cargo", "fetch", "--manifest-path", path.Join(at.Src, crate, "Cargo.toml")}, lockFlag, common),
		})
	}
	j.Steps = append(j.Steps, Step{
		What: "compile", Env: env, Dir: o.Dir, Network: o.allowsNetwork(),
		Args: append([]string{
			"cargo", "install", "--path", path.Join(at.Src, crate), "--root", out,
			"--no-track", "--locked", "--config", "net.offline=true",
		}, common...),
	})
	return j, nil
}

func assembleRustBundle(binaries []archive.Entry, src, workspace sourceFiles, o Options) (Product, error) {
	p, err := productFromBinaries(binaries, src, remedyCrate, "the crate has no program")
	if err == nil {
		p.Components, err = listRustDependencies(workspace, p)
	}
	if err != nil {
		return p, err
	}
	return withRuntimeFiles(p, src, o.Files)
}

const remedyCrate = `set "package" to the directory of a crate with a program`

type cargoManifest struct {
	Package      map[string]any `toml:"package"`
	Workspace    *struct{}      `toml:"workspace"`
	Bin          []any          `toml:"bin"`
	Dependencies map[string]any `toml:"dependencies"`
}

// checkCrate verifies that a crate has a binary target and that its path dependencies exist. It returns the
// directory in which cargo reads or creates Cargo.lock.
func checkCrate(tree sourceFiles, crate string) (root string, err error) {
	var manifest cargoManifest
	file := path.Join(crate, "Cargo.toml")
	if err := decodeTOML(tree, file, &manifest); err != nil {
		return "", err
	}
	if src := tree.subtree(crate); manifest.Package == nil ||
		(len(manifest.Bin) == 0 && len(src.matchingFiles("src/main.rs", "src/bin")) == 0 && !src.hasFile("src")) {
		return "", fault.Failed(ReasonSource, remedyCrate, "%s defines no program", file)
	}
	for _, name := range slices.Sorted(maps.Keys(manifest.Dependencies)) {
		table, _ := manifest.Dependencies[name].(map[string]any)
		if dir, ok := table["path"].(string); ok && !tree.hasFileOrDir(resolvePath(crate, dir)) {
			return "", missingInputError(resolvePath(crate, dir), remedyInputs,
				"%s: dependency %s points to %s, which is outside of the bundle's path", file, name, dir)
		}
	}
	for _, dir := range pathAndAncestors(crate) {
		var parent cargoManifest
		if err := decodeTOML(tree, path.Join(dir, "Cargo.toml"), &parent); err != nil {
			return "", err
		}
		if parent.Workspace != nil || tree.hasFile(path.Join(dir, "Cargo.lock")) {
			return dir, nil
		}
	}
	return crate, nil
}

// hasSingleBinaryTarget estimates from a crate's layout whether cargo builds a single program.
func hasSingleBinaryTarget(crate sourceFiles) bool {
	manifest, _ := crate.read("Cargo.toml") // checkCrate reports an unreadable Cargo.toml
	return max(strings.Count(string(manifest), "[[bin]]"), len(crate.matchingFiles("src/main.rs", "src/bin/*.rs", "src/bin/*/main.rs"))) == 1
}
