package giturl_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/git/giturl"
)

func TestParseSuggestsTheAddressWithoutItsUser(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{
		"https://org@dev.azure.com/org/My%20Project/_git/app": "https://dev.azure.com/org/My%20Project/_git/app",
		"https://name@bitbucket.org/team/app.git":             "https://bitbucket.org/team/app.git",
	} {
		if _, err := giturl.Parse(address); err == nil || !strings.Contains(err.Error(), "use "+want+",") {
			t.Errorf("Parse(%q) = %v, want the suggestion %s", address, err, want)
		}
		if _, err := giturl.Parse(want); err != nil {
			t.Errorf("the suggestion is refused: %v", err)
		}
	}
}
