package server

import (
	"path/filepath"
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

func TestOnlyTaggedVersionsHaveAPublishedRelease(t *testing.T) {
	for version, want := range map[string]string{"v1.2.3": publishedReleases + "v1.2.3", "v1.2.3-4-gabcdef0": "", "dev": ""} {
		if got, err := FindRelease("", version); err != nil || got.url != want {
			t.Errorf("release of %s = %q, %v; want %q", version, got.url, err, want)
		}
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
