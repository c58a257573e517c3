package schema

import (
	"testing"
)

func TestConnectionURL(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		provision  string
		credential Credential
		want       string
	}{
		{
			"postgresql", Credential{Host: "10.0.0.1", Port: 5432, User: "web_n1", Password: "p@/:", Database: "web_n1"},
			"postgresql://web_n1:p%40%2F%3A@10.0.0.1:5432/web_n1?sslmode=disable",
		},
		{"redis", Credential{Host: "fd00::1", Port: 6379}, "redis://[fd00::1]:6379"},
		{"http", Credential{Host: "fd00::1"}, "http://[fd00::1]"},
		{"artifact-store", Credential{URL: "https://registry:7400", Password: "token"}, "https://registry:7400"},
	} {
		if got := test.credential.Field(test.provision, "url"); got != test.want {
			t.Errorf("url = %q, want %q", got, test.want)
		}
	}
}
