#!/bin/sh
# Makes the stores for stores.rs in the working directory, and keytool.txt, whose lines Judge.java runs in its own JVM.
set -e
ec() { openssl genpkey -algorithm EC -pkeyopt "ec_paramgen_curve:$2" -out "$1.key"; }
rsa() { openssl genpkey -algorithm RSA -pkeyopt "rsa_keygen_bits:$2" -out "$1.key"; }
root() { openssl req -x509 -key "$1.key" -subj "/CN=${2:-$1}" -days 90 -out "$1.crt"; : >"$1.chain"; }
# sign NAME KEY SUBJECT ISSUER EXTENSIONS [OPTION..]. Without extensions the certificate is of version 1.
sign() {
    name=$1 key=$2 subject=$3 issuer=$4
    printf '%b\n' "$5" >extensions
    file=${5:+-extfile extensions}
    shift 5
    openssl x509 -new -subj "$subject" -force_pubkey "$key.pub" -CA "$issuer.crt" -CAkey "$issuer.key" -days 90 $file "$@" -out "$name.crt"
    cat "$name.crt" "$issuer.chain" >"$name.chain"
    [ "$name" = "$key" ] || cp "$key.key" "$name.key"
    cat "$name.key" "$name.chain" >"$name.pem"
}
NAMES=subjectAltName=IP:127.0.0.1,DNS:node.example
# leaf NAME ISSUER [EXTENSIONS [OPTION..]]
leaf() { a=$1 b=$2 c=$3; shift $(($# < 3 ? $# : 3)); sign "$a" own /O=lab/CN=node "$b" "$NAMES\n$c" "$@"; }
# below NAME EXTENSIONS [OPTION..]: a certificate from an intermediate authority with these extensions
below() { d=$1 e=$2; shift 2; sign "$d-ca" middle "/CN=$d" ca "$e" "$@"; leaf "$d" "$d-ca"; }
p12() { a=$1; shift; openssl pkcs12 -export -in own.pem -name own -passout pass:changeit -iter 1 -out "$a.p12" "$@"; }

for name in ca own middle stranger; do ec $name P-256; done
ec p384 P-384; ec p521 P-521; rsa rsa 2048; rsa short 1024
for name in own middle rsa short p521; do openssl pkey -in $name.key -pubout -out $name.pub; done
for name in ca p384 p521 rsa; do root $name; done
root stranger ca
cat ca.crt p384.crt p521.crt rsa.crt >roots.pem

leaf own ca
leaf expired ca "" -days -1
leaf impostor stranger
leaf ca-true ca basicConstraints=critical,CA:TRUE
leaf any-usage ca extendedKeyUsage=anyExtendedKeyUsage
leaf server-only ca extendedKeyUsage=serverAuth
leaf client-only ca extendedKeyUsage=clientAuth
leaf no-signature ca keyUsage=critical,dataEncipherment
leaf critical ca 1.2.3.4=critical,ASN1:NULL
leaf from-rsa rsa
leaf sha1 rsa "" -sha1
leaf md5 rsa "" -md5
leaf pss rsa "" -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max
leaf sha512 p384 "" -sha512
leaf from-p521 p521
for name in rsa short p521; do sign $name-key $name /CN=node ca $NAMES; done
sign other-name own /CN=node ca subjectAltName=DNS:other.example

CA=basicConstraints=critical,CA:TRUE
below chain "$CA,pathlen:0"
below policies "$CA\ncertificatePolicies=critical,2.5.29.32.0"
below in-directory "$CA\nnameConstraints=critical,permitted;dirName:d\n[d]\nO=lab"
below out-of-directory "$CA\nnameConstraints=critical,permitted;dirName:d\n[d]\nO=bank"
below in-domain "$CA\nnameConstraints=critical,permitted;DNS:example,permitted;IP:127.0.0.0/255.0.0.0"
below out-of-domain "$CA\nnameConstraints=critical,permitted;DNS:ample"
below excluded "$CA\nnameConstraints=critical,excluded;IP:127.0.0.0/255.0.0.0"
below no-authority basicConstraints=CA:FALSE
below old-authority ""
below may-not-sign "$CA\nkeyUsage=digitalSignature"
below expired-authority "$CA" -days -1
sign deep-ca middle /CN=deep chain-ca "$CA"
leaf deep deep-ca
sign version-1 own /CN=node chain-ca ""

# anchor NAME EXTENSIONS: a certificate from a trusted one with these extensions
anchor() { below "$1" "$2"; cat own.key "$1.crt" >"$1.pem"; }
anchor plain-anchor basicConstraints=CA:FALSE
anchor bare-anchor subjectAltName=DNS:anchor.example
anchor unsigning-anchor "$CA\nkeyUsage=digitalSignature"
anchor old-anchor ""
leaf netscape-client ca nsCertType=client
leaf netscape-server ca nsCertType=server
sign underscore own /CN=node ca subjectAltName=DNS:kafka_1.example

sed 's/^/    /' chain.pem >indented.pem
cat chain.key chain-ca.crt chain.crt >reversed.pem
cat chain.key chain.crt >incomplete.pem
cat middle.key own.crt >other-key.pem
cat own.pem middle.key >two-keys.pem
cat own.key impostor.crt ca.crt >with-key.pem
{ openssl rsa -traditional -in rsa.key; cat rsa-key.crt; } >pkcs1.pem
{ openssl ec -in own.key; cat own.crt; } >sec1.pem
{ openssl pkcs8 -topk8 -in own.key -v1 PBE-SHA1-3DES -passout pass:otherpass; cat own.crt; } >encrypted.pem
{ printf '\357\273\277'; cat ca.crt; } >bom.pem
openssl x509 -in ca.crt -trustout -addtrust serverAuth -out trustout.pem
{ printf %s "$(cat rsa.crt)"; cat ca.crt; } >glued.pem

p12 own
p12 chain -in chain.pem
p12 plain-key -keypbe NONE -certpbe NONE
p12 umlaut -passout pass:grünpass
p12 rc2 -legacy -certpbe PBE-SHA1-RC2-128
openssl pkcs12 -export -nokeys -in ca.crt -passout pass:changeit -iter 1 -out untrusted.p12
head -c 500 own.p12 >cut.p12

OWN="-dname CN=node -ext san=ip:127.0.0.1 -alias own"
COPY="-importkeystore -srckeystore own.p12 -srcstorepass changeit -srcalias own"
cat >keytool.txt <<END
-genkeypair -keyalg EC -groupname secp256r1 $OWN -keystore keytool.p12
-genkeypair -keyalg EC -groupname secp384r1 $OWN -keystore keytool.jks -storetype JKS -keypass changeit
-genkeypair -keyalg Ed25519 $OWN -keystore ed25519.p12
$COPY -destkeystore both.jks -deststoretype JKS -destkeypass otherpass
-importcert -alias ca -file ca.crt -keystore both.jks
$COPY -destkeystore own.jceks -deststoretype JCEKS
-importcert -alias ca -file ca.crt -keystore own.jceks -storetype JCEKS
-importcert -alias ca -file ca.crt -keystore trust.p12
-genkeypair -keyalg RSA -keysize 2048 -alias a -dname CN=old -startdate -400d -validity 90 -keystore leftover.p12
$COPY -destkeystore leftover.p12
END
