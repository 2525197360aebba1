#!/bin/sh
# Makes the stores that src/security/mutation_tests.rs mutates. Their key protects nothing. One iteration keeps the test quick.
set -e
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert -subj /CN=test -days 36500 -addext subjectAltName=DNS:test
cat cert key > own.pem
rm -f key cert own.jks
p12() { name=$1; shift; openssl pkcs12 -export -in own.pem -name own -passout pass:changeit -iter 1 -out "$name.p12" "$@"; }
p12 aes
# Without a MAC, mutations reach the ciphers and the content.
p12 no-mac -nomac -certpbe NONE
p12 legacy -legacy -nomac -certpbe PBE-SHA1-RC2-40
p12 costly -iter 1000000
keytool -importkeystore -srckeystore aes.p12 -srcstorepass changeit -destkeystore own.jks -deststoretype JKS -deststorepass changeit

# For src/cluster/watch/next_start.rs.
purposes() { name=$1; shift; openssl req -x509 -key own.pem -subj /CN=test -days 36500 "$@" -out "$name.crt"; }
purposes mail -addext nsCertType=email -addext extendedKeyUsage=emailProtection -addext keyUsage=keyEncipherment
purposes gated -addext extendedKeyUsage=msSGC

# For src/security/principal.rs.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500 -utf8 -multivalue-rdn \
  -subj '/DC=lab/O=Müller, Inc./OU= a=b# /CN=n1+UID=u/emailAddress=a@b' -keyout - > subject.pem
