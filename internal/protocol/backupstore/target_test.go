package backupstore

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/data/restic"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestCheckTarget(t *testing.T) {
	s3 := func(location string) Target {
		return Target{Location: location, AccessKey: "access", SecretKey: "hunter2"}
	}
	for target, want := range map[Target]string{
		{Location: "/mnt/backups"}:                    "<nil>",
		s3("https://s3.example.com/bucket/prefix"):    "<nil>",
		{Location: "backups"}:                         "absolute directory",
		{Location: "/mnt/a\nb"}:                       "control character",
		{Location: "https://s3.example.com/bucket"}:   "--s3-credentials-file",
		s3("/mnt/backups"):                            "takes no S3 credentials",
		s3("https://s3.example.com/"):                 "BUCKET",
		s3("https://shop.fra1.example.com"):           "https://fra1.example.com/shop",
		s3("https://my.shop.s3.example.com/"):         "https://s3.example.com/my.shop",
		s3("sftp:host:/backups"):                      "invalid backup target",
		s3("https://a:hunter2@s3.example.com/bucket"): "no user, password or query",
	} {
		if got := fmt.Sprint(CheckTarget(target)); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("CheckTarget(%q) = %s, want %q and no secret", target.Location, got, want)
		}
	}
}

func TestCheckMountedRefusesAnEmptyMountPoint(t *testing.T) {
	target := Target{Location: t.TempDir()}
	must(t, CheckMounted(target, false))
	if err := CheckMounted(target, true); !strings.Contains(fmt.Sprint(err), "mount the same shared directory") {
		t.Errorf("error = %v, want a hint to mount the directory", err)
	}
}

// Existing backups cannot be opened if the derivation changes.
func TestPasswordIsStable(t *testing.T) {
	if got, want := Password("secret", "shop"), "d9b8b6704a5c21bb96deed6026bcbd84158fcf48baa7b7038d02f4772d6288ed"; got != want {
		t.Errorf("password = %s, want %s", got, want)
	}
}

// Callers pass the API's names, and existing backups are found only at these paths.
func TestStoredPathsAreStable(t *testing.T) {
	for want, got := range map[string]string{
		"/mnt/mesh":         Open(Target{Location: "/mnt"}, api.MeshBackups, password, "").Location,
		"/mnt/modules/shop": Open(Target{Location: "/mnt"}, "shop", password, "").Location,
		"mesh.backup":       StreamName(api.PartMesh),
		"database.dump":     StreamName(api.PartDatabase),
	} {
		if got != want {
			t.Errorf("path = %s, want %s", got, want)
		}
	}
}

func FuzzReadIndexes(f *testing.F) {
	f.Add("eyJpZCI6ImEiLCJwYXJ0cyI6W3sic25hcHNob3QiOiJmZiJ9XX0", "ff01")
	f.Add("eyJpZCI6ImEiLCJwYXJ0cyI6W3sic25hcHNob3QiOiJmZiJ9XX0", "ee01")
	f.Fuzz(func(t *testing.T, index, other string) {
		backups, _ := readIndexes([]restic.Snapshot{{Tags: []string{indexPrefix + index}}, {ID: other}})
		for _, backup := range backups {
			for _, part := range backup.Parts {
				if part.Snapshot == "" || !strings.HasPrefix(other, part.Snapshot) {
					t.Errorf("a backup is listed without its snapshot %q", part.Snapshot)
				}
			}
		}
	})
}
