package testenv

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/url"
	"testing"
)

func TestDisclosedDetectsEveryEncoding(t *testing.T) {
	t.Parallel()
	const secret = "first line\nof \"it\" & more"
	quoted, err := json.Marshal(map[string]string{"password": secret})
	if err != nil {
		t.Fatal(err)
	}
	texts := map[string]string{
		"plain": "it is " + secret + ".", "JSON": string(quoted), "hex": fmt.Sprintf(`\x%x00`, secret),
		"HEX": fmt.Sprintf("%X", secret), "query": "?p=" + url.QueryEscape(secret), "path": "/" + url.PathEscape(secret) + "/",
	}
	for i, before := range []string{"", "1", "22", "333"} {
		texts[fmt.Sprint("base64 ", i)] = base64.StdEncoding.EncodeToString([]byte(before + secret + "."))
		texts[fmt.Sprint("base64url ", i)] = base64.RawURLEncoding.EncodeToString([]byte(before + secret))
	}
	for name, text := range texts {
		if FindSecret(text, secret) == "" {
			t.Errorf("%s encoding not detected in %s", name, text)
		}
	}
	if form := FindSecret("first line\nof something else", secret); form != "" {
		t.Errorf("Disclosed = %q for unrelated text, want none", form)
	}
}
