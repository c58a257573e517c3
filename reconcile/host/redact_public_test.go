package host

import (
	"strings"
	"testing"
)

func TestOnlyClearlyPublicConfigIsShown(t *testing.T) {
	t.Parallel()
	for variables, want := range map[string]bool{
		"APP_ENV=production LOG_LEVEL=warning BUCKET=invoices TZ=Europe/Berlin AWS_REGION=eu-west-1 X=staging LANG=en_US.UTF-8": true,
		"DB_PASSWORD=production ADMIN_PW=default LICENCE=swordfish BUCKET=a8f3k2j9 DB_CONNECTION=mysql://u:p@db " +
			"CREDS_DATABASE=horses MODE=correct-horse-battery-staple DOOR=123456 SECRET_BUCKET=invoices MODE=xKqTzLmW NTFY_TOPIC=production": false,
	} {
		for variable := range strings.FieldsSeq(variables) {
			name, value, _ := strings.Cut(variable, "=")
			if got := isPublicConfig("config."+name+".KEYID", []byte(value)); got != want {
				t.Errorf("%s: public = %v, want %v", variable, got, want)
			}
		}
	}
	if isPublicConfig("env", []byte("production")) {
		t.Error("a declared secret is public")
	}
}

func TestEachLineOfASecretIsRedactedAlone(t *testing.T) {
	t.Parallel()
	var r redactor
	r.addSecret("m/s", []byte("first half\r\nsecond half\n"))
	if got, want := r.redactLine("m/c", "> second half"), "> [redacted]"; got != want {
		t.Errorf("line = %q, want %q", got, want)
	}
}

func TestQuantitiesArePublic(t *testing.T) {
	t.Parallel()
	for variable, want := range map[string]bool{
		"TIMEOUT_MS=300000": true, "MAX_UPLOAD=10485760": true, "cache_ttl=604800": true, "SAMPLE_RATE=0.0125": true, "ROWS=250000": true,
		"ADMIN_PIN=300000": false, "MAX_API_KEY=481516": false, "CARD=4111111111111000": false, "ACCOUNT=48151623": false, "TIMEOUT=a8f3k2j9": false,
	} {
		t.Run(variable, func(t *testing.T) {
			name, value, _ := strings.Cut(variable, "=")
			if got := isPublicConfig("config."+name+".KEYID", []byte(value)); got != want {
				t.Errorf("public = %v, want %v", got, want)
			}
		})
	}
}
