package e2e

// Scripts depend on these values, so the tests repeat them instead of importing them.
const (
	codeFree        = 1 // is-held
	codeWarnings    = 1 // doctor --strict
	codeFailed      = 2 // doctor
	codeUsage       = 64
	codeUnavailable = 69
	codeInternal    = 70
	codeHeld        = 75
	codeDenied      = 77
	codeConfig      = 78
	codeLost        = 79
	codeMaxRuntime  = 124

	configVariable  = "REDLATCH_CONFIG"
	profileVariable = "REDLATCH_PROFILE"
	tokenVariable   = "REDLATCH_TOKEN"
	urlVariable     = "REDLATCH_URL"

	runSchema = "redlatch.run/v1"
)
