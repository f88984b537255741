<?xml version="1.0" encoding="UTF-8"?>
<!-- Resolves the jars of Square's Wire, in the version that Confluent's client 8.3 uses, for the proof schemas/java-finds-protobuf. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>ottla.interop</groupId>
  <artifactId>wire</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>com.squareup.wire</groupId>
      <artifactId>wire-schema-jvm</artifactId>
      <version>6.4.5</version>
    </dependency>
  </dependencies>
</project>
