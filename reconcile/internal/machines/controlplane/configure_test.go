package controlplane

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/schema"
)

func TestCheckServicesTriesANewS3Key(t *testing.T) {
	backend := s3mem.New()
	if err := backend.CreateBucket("bucket"); err != nil {
		t.Fatal(err)
	}
	fake := gofakes3.New(backend, gofakes3.WithTimeSkewLimit(0)).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		signedBy := func(key string) bool { return strings.Contains(r.Header.Get("Authorization"), "Credential="+key+"/") }
		if signedBy("right") || (signedBy("read-only") && r.Method == http.MethodGet) || (signedBy("no-list") && r.Method != http.MethodGet) {
			fake.ServeHTTP(w, r)
		} else {
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer server.Close()
	services := func(bucket, key string) external.Services {
		return external.Services{S3: schema.Credential{URL: server.URL + "/" + bucket + "/mesh?region=us-east-1", User: key, Password: "hunter2"}}
	}
	const accepted = "broker URL" // the next check fails, because these services have no broker
	for _, c := range []struct{ bucket, key, want string }{
		{"bucket", "right", accepted},
		{"bucket", "old", accepted}, // an S3 outage must not prevent a change to another server
		{"bucket", "wrong", "Access Denied"},
		{"bucket", "read-only", "Access Denied"},
		{"bucket", "no-list", "Access Denied"},
		{"missing", "right", "bucket does not exist"},
	} {
		got := fmt.Sprint(checkServices(t.Context(), services(c.bucket, c.key), services(c.bucket, "old")))
		if !strings.Contains(got, c.want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s with the key %s: error = %s, want %q and no secret", c.bucket, c.key, got, c.want)
		}
	}
}
