<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- The Apache Kafka 2.8.2 broker with ZooKeeper, as the source of a mirror. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>barnabas.tests</groupId>
  <artifactId>kafka-2.8.2</artifactId>
  <version>1</version>
  <dependencies>
    <dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>2.8.2</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version></dependency>
  </dependencies>
</project>
