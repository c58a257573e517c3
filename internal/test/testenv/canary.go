package testenv

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"net/url"
	"slices"
	"strings"
)

// FindSecret returns the name of the encoding in which text contains secret, or "" if it does not. It detects
// plain, JSON, URL-escaped, hex and base64 text, including a secret inside a longer base64 value.
func FindSecret(text, secret string) string {
	for _, form := range secretEncodings(secret) {
		if strings.Contains(text, form.text) {
			return form.name
		}
	}
	return ""
}

type encodedSecret struct{ name, text string }

func secretEncodings(secret string) []encodedSecret {
	quoted, err := json.Marshal(secret)
	if err != nil {
		panic(err) // marshalling a string cannot fail
	}
	digits := hex.EncodeToString([]byte(secret))
	all := []encodedSecret{
		{"plain", secret}, {"JSON", string(quoted[1 : len(quoted)-1])},
		{"hex", digits}, {"hex", strings.ToUpper(digits)},
		{"escaped", url.QueryEscape(secret)}, {"escaped", url.PathEscape(secret)},
	}
	// Base64 encodes groups of three bytes, so a secret inside a longer value can be aligned in three ways.
	// Include all three.
	for first := range 3 {
		aligned := secret[first:]
		aligned = aligned[:len(aligned)/3*3]
		all = append(all,
			encodedSecret{"base64", base64.StdEncoding.EncodeToString([]byte(aligned))},
			encodedSecret{"base64", base64.URLEncoding.EncodeToString([]byte(aligned))})
	}
	return slices.Compact(all)
}
