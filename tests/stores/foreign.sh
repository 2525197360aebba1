# Makes files as another authority delivers them, in the working directory: root.pem, and NAME.key with NAME.pem for
# rsa (PKCS#1) and ec (SEC1). $1 are the alternative names.
set -e
ec() { openssl ecparam -name prime256v1 -genkey -out $1.key; }
issue() { # name, issuer, extension
    echo "$3" >$1.ext
    openssl req -new -key $1.key -subj /CN=$1 |
        openssl x509 -req -CA $2.pem -CAkey $2.key -CAcreateserial -days 30 -extfile $1.ext -out $1.pem
}
ec root && ec middle && ec ec
openssl genrsa -traditional -out rsa.key 2048
openssl req -x509 -key root.key -subj /CN=root -days 60 -out root.pem
issue middle root basicConstraints=critical,CA:TRUE
issue rsa middle "subjectAltName=$1"
issue ec middle "subjectAltName=$1"
cp ec.pem alone.pem
cat middle.pem >>ec.pem
# A byte order mark, the wrong order, a missing line end, and those of Windows.
chain="$(cat middle.pem)$(cat rsa.pem)"
printf '\357\273\277%s\n' "$chain" | sed 's/$/\r/' >rsa.pem
openssl pkey -in ec.key -aes128 -passout pass:secret -out sealed.key
