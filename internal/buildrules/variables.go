package buildrules

import "regexp"

var publicVariable = regexp.MustCompile(`^(VITE|NEXT_PUBLIC|NUXT_PUBLIC|PUBLIC|REACT_APP|VUE_APP|GATSBY)_\w+$`)

// IsPublicVariable reports whether a name has a prefix by which frameworks mark the values that they send to browsers.
func IsPublicVariable(name string) bool { return publicVariable.MatchString(name) }
