package notice_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/catalogue/notice"
)

func TestReadBitbucket(t *testing.T) {
	t.Parallel()
	const cloud = `{"repository": {"links": {"self": {"href": "https://api.forge.example/2.0/repositories/team/app"},
		"html": {"href": "https://forge.example/team/app"}}}}`
	const dataCenter = `{"repository": {"links": {"self": [{"href": "https://forge.example/projects/TEAM/repos/app/browse"}], "clone": [
		{"href": "ssh://git@forge.example:7999/team/app.git", "name": "ssh"}, {"href": "https://admin@forge.example/scm/team/app.git", "name": "http"}]}}}`
	for event, want := range map[string]struct {
		body string
		push bool
		keys []string
	}{
		"repo:push":         {cloud, true, []string{"forge.example/team/app"}},
		"repo:fork":         {cloud, false, []string{"forge.example/team/app"}},
		"repo:refs_changed": {dataCenter, true, []string{"forge.example:7999/team/app", "forge.example/scm/team/app"}},
	} {
		secret := notice.NewSecret()
		mac := hmac.New(sha256.New, []byte(secret))
		mac.Write([]byte(want.body))
		n, err := notice.Read(http.Header{"X-Event-Key": {event}, "X-Hub-Signature": {"sha256=" + hex.EncodeToString(mac.Sum(nil))}}, []byte(want.body))
		if err != nil {
			t.Fatalf("%s: %v", event, err)
		}
		var keys []string
		for _, u := range n.Repositories {
			keys = append(keys, u.Key())
		}
		if n.Forge != notice.Bitbucket || n.Push != want.push || !slices.Equal(keys, want.keys) {
			t.Errorf("%s: forge %s, push %t, repositories %v; want bitbucket, %t, %v", event, n.Forge, n.Push, keys, want.push, want.keys)
		}
		if right, wrong := n.Verify(secret), n.Verify(notice.NewSecret()); !right || wrong {
			t.Errorf("%s: Verify = %t for the secret and %t for another, want true and false", event, right, wrong)
		}
	}
}
