package storeurl

import "testing"

func TestOnlySQLStoresCanVerifyTheChainAlone(t *testing.T) {
	for _, base := range []string{
		"rediss://h", "valkeys://h", "rediss+sentinel://h/m", "rediss+cluster://h", "redlocks://a,b,c", "etcds://h", "zks://h",
	} {
		for _, prefix := range []string{base + "?", base + "?tls_ca=ca&"} {
			if u, err := Parse(prefix); err != nil || u.SkipHostname || u.SkipVerify {
				t.Errorf("Parse(%q) = %+v, %v; want full verification", prefix, plain(u), err)
			}
			for _, parameter := range []string{
				"sslmode=verify-ca", "ssl_verify_cert=true", "ssl_verify_identity=false", "ssl_check_hostname=false", "verifyPeer=CA",
			} {
				if _, err := Parse(prefix + parameter); err == nil {
					t.Errorf("Parse(%q) succeeded", prefix+parameter)
				}
			}
		}
	}
}
