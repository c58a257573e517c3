package backupstore

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/data/restic"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// failingS3 returns a store on a server that responds to every request with one of S3's errors.
func failingS3(t *testing.T, status int, code, region string) Store {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("request = %s %s, want only reads", r.Method, r.URL)
		}
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>The server's explanation.</Message></Error>", code)
	}))
	t.Cleanup(server.Close)
	return Open(Target{Location: server.URL + "/bucket", AccessKey: "old-key", SecretKey: "old-secret", Region: region}, "shop", password, "")
}

func TestRefusedS3KeyIsReportedAsSuch(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "restic")
	for _, code := range []string{"InvalidAccessKeyId", "SignatureDoesNotMatch", "AccessDenied"} {
		for _, region := range []string{"", "eu-west-1"} {
			s := failingS3(t, http.StatusForbidden, code, region)
			_, listErr := s.List(t.Context())
			_, saveErr := savePart(t.Context(), s, "first", writeText("first"))
			for _, err := range []error{s.Ensure(t.Context()), listErr, saveErr, s.Dump(t.Context(), "latest", "index.json", io.Discard)} {
				text := fmt.Sprint(err)
				if !errors.Is(err, restic.ErrNoAccess) || !strings.Contains(text, code) || !strings.Contains(text, "old-key") || strings.Contains(text, "old-secret") {
					t.Errorf("region %q: error = %v, want %s and the access key, without the secret", region, err, code)
				}
			}
		}
	}
}

func TestOnlyAMissingRepositoryIsReportedAsMissing(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "restic")
	file := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(file, nil, 0o600))
	for _, c := range []struct {
		store   Store
		missing bool
		text    string
	}{
		{failingS3(t, http.StatusNotFound, "NoSuchKey", "eu-west-1"), true, "/bucket/modules/shop"},
		{failingS3(t, http.StatusNotFound, "NoSuchBucket", ""), true, "/bucket/modules/shop"},
		{failingS3(t, http.StatusForbidden, "RequestTimeTooSkewed", ""), false, "RequestTimeTooSkewed"},
		{failingS3(t, http.StatusNotFound, "NoSuchWebsite", "eu-west-1"), false, "NoSuchWebsite"},
		{Open(Target{Location: t.TempDir()}, "shop", password, ""), true, "/modules/shop"},
		{Open(Target{Location: file}, "shop", password, ""), false, "not a directory"},
	} {
		_, err := c.store.List(t.Context())
		if errors.Is(err, restic.ErrNoRepository) != c.missing || errors.Is(err, restic.ErrNoAccess) || !strings.Contains(fmt.Sprint(err), c.text) {
			t.Errorf("error = %v, want %q, missing = %t", err, c.text, c.missing)
		}
	}
}
