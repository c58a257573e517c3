package host

import (
	"regexp"
	"strings"
)

var (
	// credentialName adds to sensitiveName. It may match too much, since that only leaves a value redacted.
	credentialName = regexp.MustCompile(`(?i)pw|psk|pepper|phrase|priv|seed|sign|crypt|hmac|jwt|hook|topic|invit|cred|licen[cs]e|dsn|hash|otp|(^|_)(pin|code)(_|$)`)
	commonValue    = regexp.MustCompile(`(?i)^(production|development|staging|testing|preview|warning|notice|verbose|critical|enabled|disabled|` +
		`default|stdout|stderr|console|localhost|127\.0\.0\.1|0\.0\.0\.0|(c|[a-z]{2}_[a-z]{2})\.utf-?8)$`)
	settingName = regexp.MustCompile(`(?i)(^|_)(env|environment|stage|mode|level|format|tz|timezone|zone|region|lang|language|locale|` +
		`bucket|queue|driver|adapter|engine|backend|connection|host|hostname|domain|database|module|(app|site|service|bucket|queue|db|database)_name)$`)
	// plainWords matches invoices, eu-west-1 and Europe/Berlin, but no word that mixes letters and digits.
	plainWords = regexp.MustCompile(`^[A-Za-z][a-z]{0,13}([-_./ ]([A-Za-z][a-z]{0,13}|\d{1,2})){0,2}$`)

	decimalNumber = regexp.MustCompile(`^-?\d+(\.\d+)?$`)
	quantityName  = regexp.MustCompile(`(?i)(^|_)(ms|millis|(milli)?seconds|secs?|minutes|hours|days|bytes|[kmg]b|timeout|interval|delay|ttl|age|` +
		`duration|period|window|lifetime|retention|expiry|expires|expiration|max|min|limit|size|length|count|capacity|quota|threshold|memory|` +
		`rate|ratio|factor|offset|amount|price|version|build)(_|$)`)
	roundNumber = regexp.MustCompile(`^[1-9]\d{0,3}0{3,}$`)
)

// isPublicConfig reports whether a sealed value is a config variable that logs may show. Both its name and its value must
// allow that. secret is the name under which it was sealed, which for a variable is "config.NAME.ID".
func isPublicConfig(secret string, value []byte) bool {
	name, isConfig := strings.CutPrefix(secret, "config.")
	end := strings.LastIndexByte(name, '.')
	if !isConfig || end < 0 {
		return false
	}
	if name = name[:end]; sensitiveName.MatchString(name) || credentialName.MatchString(name) {
		return false
	}
	if decimalNumber.Match(value) { // any other number may be a PIN or that of an account
		return quantityName.MatchString(name) || roundNumber.Match(value)
	}
	return commonValue.Match(value) || (settingName.MatchString(name) && plainWords.Match(value))
}
