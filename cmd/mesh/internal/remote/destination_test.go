package remote

import "testing"

func TestWithHostKeepsTheUserAndThePort(t *testing.T) {
	for destination, want := range map[string]string{
		"server":                     "10.0.0.2",
		"ada@example.org":            "ada@10.0.0.2",
		"ada@corp@example.org":       "ada@corp@10.0.0.2",
		"root@2001:db8::1":           "root@10.0.0.2",
		"ssh://example.org":          "ssh://10.0.0.2",
		"ssh://ada@example.org:2222": "ssh://ada@10.0.0.2:2222",
		"ssh://ada@[2001:db8::1]:22": "ssh://ada@10.0.0.2:22",
	} {
		t.Run(destination, func(t *testing.T) {
			if got := WithHost(destination, "10.0.0.2"); got != want {
				t.Errorf("WithHost = %s, want %s", got, want)
			}
		})
	}
}
