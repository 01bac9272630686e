//go:build unix

package e2e

import (
	"crypto/rand"
	"strings"
	"testing"
)

const uninterpretedError = "has a comment or an unexpanded variable"

// systemd and docker run --env-file keep text that a shell removes or replaces.
func TestUninterpretedSettingIsRejected(t *testing.T) {
	t.Parallel()
	const secret = "hunter2"
	redis, dir := redisURL(t), t.TempDir()
	for _, test := range []struct {
		variable, file, flag string
		reported             string
	}{
		{variable: "REDLATCH_NAMESPACE=prod  # was " + secret, reported: "REDLATCH_NAMESPACE"},
		{variable: `REDLATCH_NAMESPACE="prod" #staging`, reported: "REDLATCH_NAMESPACE"},
		{variable: "REDLATCH_NAMESPACE= # not set", reported: "REDLATCH_NAMESPACE"},
		{variable: "REDLATCH_NAMESPACE=shop-${STAGE}", reported: "REDLATCH_NAMESPACE"},
		{variable: "REDLATCH_NAMESPACE=shop-$STAGE", reported: "REDLATCH_NAMESPACE"},
		{variable: "REDLATCH_NAMESPACE=$(stage)", reported: "REDLATCH_NAMESPACE"},
		{variable: "REDLATCH_NAMESPACE=shop_$STAGE", reported: "REDLATCH_NAMESPACE"},
		{variable: "PGOPTIONS=-c search_path=${SCHEMA},public", flag: "--store=postgres://127.0.0.1:1/db", reported: "PGOPTIONS"},
		{variable: "REDLATCH_KEY_TEMPLATE=app:{name} # as in Rails", reported: "REDLATCH_KEY_TEMPLATE"},
		{variable: "REDLATCH_URL=file:" + dir + "/${APP}", reported: "REDLATCH_URL"},
		{variable: "REDLATCH_URL=" + redis + "${APP}", reported: "REDLATCH_URL"},
		{variable: "LOCKS=file:" + dir + "/$APP", flag: "--store=env:LOCKS", reported: "REDLATCH_URL"},
		{variable: "XDG_CONFIG_HOME=${HOME}/.config", reported: "XDG_CONFIG_HOME"},
		{file: `namespace = "${STAGE}"`, reported: "REDLATCH_NAMESPACE"},
		{flag: "--namespace=${STAGE}", reported: "REDLATCH_NAMESPACE"},
	} {
		t.Run(test.reported, func(t *testing.T) {
			t.Parallel()
			env := environ(urlVariable + "=" + shared.URL())
			if test.file != "" {
				env = configured(t, test.file, env...)
			}
			if test.variable != "" {
				env = append(env, test.variable)
			}
			args := strings.Fields(test.flag + " run -q " + rand.Text() + " true")
			printed := startEnv(t, env, args...).want(codeConfig).err.String()
			wantContains(t, printed, test.reported, uninterpretedError, "correct it on every host")
			if strings.Contains(printed, secret) {
				t.Errorf("output = %q, want it without the value", printed)
			}
		})
	}
}

func TestOrdinarySettingIsAccepted(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ variable, flag string }{
		{variable: "REDLATCH_NAMESPACE=pr#12"},
		{variable: "REDLATCH_NAMESPACE=#ops"},
		{variable: "REDLATCH_NAMESPACE=Outer$Inner HOST$"},
		{variable: "REDLATCH_KEY_TEMPLATE=lock:{{name}}"},
		{variable: "REDLATCH_OWNER=worker #1"},
		{variable: "PGOPTIONS=-c search_path=${SCHEMA}"},
		{variable: "REDLATCH_URL=" + strings.Replace(redisURL(t), "://", "://default:$(X@", 1)},
		{variable: "REDLATCH_NAMESPACE=${STAGE}", flag: "--namespace=prod"},
		{variable: "REDLATCH_URL=file:" + t.TempDir() + "/${APP}", flag: "--store=file:" + t.TempDir()},
	} {
		env := environ(urlVariable+"="+redisURL(t), test.variable)
		if printed := startEnv(t, env, strings.Fields(test.flag+" ls")...).want(0).err.String(); strings.Contains(printed, uninterpretedError) {
			t.Errorf("%+v: output = %q", test, printed)
		}
	}
}

// These variables also select the locks, and fail without that check.
func TestUninterpretedProfileOrFileIsRejected(t *testing.T) {
	t.Parallel()
	env := configured(t, "[profile.prod]", urlVariable+"=file:"+t.TempDir())
	for _, variable := range []string{
		"REDLATCH_PROFILE=prod # billing", "REDLATCH_PROFILE=${STAGE}",
		"REDLATCH_CONFIG=" + userFile(env) + " # billing", "REDLATCH_CONFIG=${ETC}/config.toml",
	} {
		startEnv(t, append(env, variable), "ls").want(codeConfig)
	}
}
