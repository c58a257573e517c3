package server

import (
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
)

func TestOnlyTheMachinesFilesAreUploaded(t *testing.T) {
	var sums strings.Builder
	for name := range strings.FieldsSeq(`install.sh mesh_1_amd64.deb mesh-host_1_amd64.deb mesh-genesis_1_amd64.deb mesh-genesis-complete_1_amd64.deb
mesh_1_linux_amd64.tar.gz mesh-genesis_1_linux_amd64.tar.gz mesh-cli_1_darwin_arm64.tar.gz`) {
		sums.WriteString(strings.Repeat("0", 64) + "  " + name + "\n")
	}
	release := Release{files: parseChecksums(sums.String())}
	for _, c := range []struct {
		machine State
		role    Role
		want    string
	}{
		{State{Arch: "amd64", HasApt: true}, FirstMachine, "install.sh mesh_1_amd64.deb mesh-genesis_1_amd64.deb mesh-genesis-complete_1_amd64.deb SHA256SUMS"},
		{State{Arch: "amd64", HasApt: true}, JoiningMachine, "install.sh mesh-host_1_amd64.deb SHA256SUMS"},
		{State{Arch: "amd64"}, FirstMachine, "install.sh mesh_1_linux_amd64.tar.gz SHA256SUMS"},
		{State{Arch: "arm64", HasApt: true}, FirstMachine, ""},
	} {
		files, err := release.filesFor(c.machine, c.role)
		var names []string
		for _, file := range files {
			names = append(names, file.name)
		}
		if got := strings.Join(names, " "); got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("files = %q, %v; want %q", got, err, c.want)
		}
	}
}

func TestGoIsUploadedOnlyWhereItIsNeeded(t *testing.T) {
	const complete, databases = "mesh-genesis-complete_2_amd64.deb", "mesh-genesis-databases_2_amd64.deb"
	for name, c := range map[string]struct {
		requested, needed bool
		installed, want   string
	}{
		"a blank server":       {want: databases},
		"an upgrade":           {installed: "mesh-genesis-databases_1_amd64.deb", want: databases},
		"--complete":           {requested: true, want: complete},
		"a mesh that needs Go": {needed: true, want: complete},
		"a server that has Go": {installed: "mesh-genesis-complete_1_amd64.deb", want: complete},
	} {
		t.Run(name, func(t *testing.T) {
			release := Release{Complete: c.requested, files: []releaseFile{{name: "install.sh"}, {name: complete}, {name: databases}}}
			files, err := release.filesFor(State{Arch: "amd64", HasApt: true, NeedsGo: c.needed, Packages: strings.Fields(c.installed)}, FirstMachine)
			if err != nil || len(files) != 3 || files[1].name != c.want {
				t.Errorf("files = %v, %v; want only the package %s", files, err, c.want)
			}
		})
	}
}

func TestOnlyTaggedVersionsHaveAPublishedRelease(t *testing.T) {
	for name, c := range map[string]struct{ version, sum, want string }{
		"go install of a tag":    {"v1.2.3", "h1:x", "https://forge.test/mesh/releases/download/v1.2.3"},
		"go install of a commit": {"v1.2.4-0.20260101000000-abcdef012345", "h1:x", ""},
		"a tagged checkout":      {"v1.2.3", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			if got := ReleaseOfModule(debug.Module{Path: "forge.test/mesh", Version: c.version, Sum: c.sum}); got != c.want {
				t.Errorf("release = %q, want %q", got, c.want)
			}
		})
	}
}

func FuzzParseChecksums(f *testing.F) {
	f.Add(strings.Repeat("a", 64) + "  install.sh\n" + strings.Repeat("b", 64) + " *mesh_/../../file\n")
	f.Fuzz(func(t *testing.T, text string) {
		for _, file := range parseChecksums(text) {
			if !filepath.IsLocal(file.name) || filepath.Base(file.name) != file.name {
				t.Errorf("name = %q, want one within the release's directory", file.name)
			}
		}
	})
}
