#!/bin/sh
# Writes releases.tsv from the jars of one release of each line of Kafka. Needs mvn and a JDK 17.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
versions="2.6.3 2.7.2 2.8.2 3.0.2 3.1.2 3.2.3 3.3.2 3.4.1 3.5.2 3.6.2 3.7.2 3.8.1 3.9.1 4.0.0 4.1.0 4.2.0 4.3.1 4.4.0"
item() {
    echo "<artifactItem><groupId>$1</groupId><artifactId>$2</artifactId><version>$3</version></artifactItem>"
}
{
    echo "<project><modelVersion>4.0.0</modelVersion><groupId>a</groupId><artifactId>a</artifactId><version>1</version>"
    echo "<build><plugins><plugin><artifactId>maven-dependency-plugin</artifactId><configuration><artifactItems>"
    item org.slf4j slf4j-api 1.7.36
    for version in $versions; do
        item org.apache.kafka kafka-clients "$version"
        case $version in 3.[3-9].* | 4.*) item org.apache.kafka kafka-server-common "$version" ;; esac
    done
    echo "</artifactItems></configuration></plugin></plugins></build></project>"
} >pom.xml
mvn --batch-mode --quiet org.apache.maven.plugins:maven-dependency-plugin:copy -DoutputDirectory=.
cat >Figures.java <<'END'
import java.io.File;
import java.net.URL;
import java.net.URLClassLoader;

class Figures {
    public static void main(String[] versions) throws Exception {
        for (String version : versions) {
            String[] jars = {"slf4j-api-1.7.36", "kafka-clients-" + version, "kafka-server-common-" + version};
            URL[] urls = new URL[jars.length];
            for (int i = 0; i < jars.length; i++) urls[i] = new File(jars[i] + ".jar").toURI().toURL();
            ClassLoader release = new URLClassLoader(urls);
            StringBuilder line = new StringBuilder(version);
            for (String name : version.startsWith("4.") ? new String[0] : new String[] {"Fetch", "LeaderAndIsr"}) {
                Class<?> request = release.loadClass("org.apache.kafka.common.message." + name + "RequestData");
                line.append("\t" + name + "=" + call(request.getConstructor().newInstance(), "highestSupportedVersion"));
            }
            if (new File(jars[2] + ".jar").exists()) {
                Class<?> metadata = release.loadClass("org.apache.kafka.server.common.MetadataVersion");
                Object latest = version.compareTo("3.7") < 0
                    ? metadata.getMethod("latest").invoke(null)
                    : metadata.getField("LATEST_PRODUCTION").get(null);
                line.append("\tmetadata.version=" + call(latest, "featureLevel"));
                if (version.startsWith("4.")) {
                    Class<?> features = release.loadClass("org.apache.kafka.server.common.Feature");
                    for (Object feature : (Iterable<?>) features.getField("PRODUCTION_FEATURES").get(null)) {
                        Object level = features.getMethod("defaultLevel", metadata).invoke(feature, latest);
                        line.append("\t" + call(feature, "featureName") + "=" + level);
                    }
                }
            }
            System.out.println(line);
        }
    }

    static Object call(Object object, String method) throws Exception {
        return object.getClass().getMethod(method).invoke(object);
    }
}
END
{
    echo "# The highest request versions and the default feature levels of Apache Kafka, written by releases.sh."
    # shellcheck disable=SC2086
    java Figures.java $versions
} >"$here/releases.tsv"
