<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- The oldest client with all APIs that the test program uses. Kafka 4 supports clients since 2.1. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>barnabas.tests</groupId>
  <artifactId>java</artifactId>
  <version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-clients</artifactId><version>2.5.1</version></dependency>
  </dependencies>
</project>
