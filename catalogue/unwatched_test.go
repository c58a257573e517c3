package catalogue

import "testing"

func TestUnwatchedMessageNamesEnvironment(t *testing.T) {
	t.Parallel()
	const want = "its environment preview-login was removed"
	if got := unwatchedMessage(SourceKey("https://git.example.org/shop.git", "preview-login"), "module.json"); got != want {
		t.Errorf("message = %q, want %q", got, want)
	}
}
