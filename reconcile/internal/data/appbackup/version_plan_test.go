package appbackup

import (
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestDescribeBuildNamesOnlyTheUsersCommits(t *testing.T) {
	for repository, want := range map[string]string{
		"https://git.example.org/shop.git":          "build 0123456789ab of commit a83760d",
		"https://10.0.0.5:7404/_snapshots/shop.git": "build 0123456789ab",
	} {
		manifest := schema.Manifest{Source: schema.Source{Repository: repository, Commit: "a83760d"}}
		if got := describeBuild("sha256:0123456789abcdef", manifest); got != want {
			t.Errorf("%s: description = %q, want %q", repository, got, want)
		}
	}
}
